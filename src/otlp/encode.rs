//! Converts Weft's trace spans into the protobuf messages of OTLP, the OpenTelemetry protocol.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span as OtlpSpan, Status};
use weft_actors::trace::{Span, SpanValue};

/// The identity of the node that sends the spans.
#[derive(Debug, Clone)]
pub struct Sender {
    pub service: String,
    pub cluster: String,
    pub site: String,
    pub node: String,
}

/// The W3C trace flags, which say that the trace is sampled and that the last 56 bits of its id are random.
const FLAGS: u32 = 0b11;

/// Builds the OTLP resource, which describes where the spans come from.
pub(super) fn resource(sender: &Sender) -> Resource {
    let of = [
        ("service.name", sender.service.as_str()),
        ("service.namespace", &sender.cluster),
        ("service.instance.id", &sender.node),
        ("service.version", env!("CARGO_PKG_VERSION")),
        ("weft.site", &sender.site),
    ];
    let attributes = of.map(|(name, text)| attribute(name, SpanValue::Text(text.to_owned())));
    Resource { attributes: attributes.into(), ..Resource::default() }
}

pub(super) fn request(resource: &Resource, spans: Vec<Span>) -> ExportTraceServiceRequest {
    let scope = InstrumentationScope { name: "weft".to_owned(), ..InstrumentationScope::default() };
    let spans = spans.into_iter().map(span).collect();
    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans {
            resource: Some(resource.clone()),
            scope_spans: vec![ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() }],
            ..ResourceSpans::default()
        }],
    }
}

fn span(span: Span) -> OtlpSpan {
    let status = span.trouble.map(|message| Status { message, code: StatusCode::Error.into() });
    OtlpSpan {
        trace_id: span.trace.0.to_be_bytes().to_vec(),
        span_id: span.id.0.to_be_bytes().to_vec(),
        parent_span_id: span.parent.map_or_else(Vec::new, |parent| parent.0.to_be_bytes().to_vec()),
        flags: FLAGS,
        name: span.name.into_owned(),
        kind: SpanKind::Internal.into(),
        start_time_unix_nano: span.from.0.saturating_mul(1_000),
        end_time_unix_nano: span.to.0.saturating_mul(1_000),
        attributes: span.facts.into_iter().map(|(name, fact)| attribute(name, fact)).collect(),
        status,
        ..OtlpSpan::default()
    }
}

fn attribute(name: &str, fact: SpanValue) -> KeyValue {
    let value = match fact {
        SpanValue::Text(text) => Value::StringValue(text),
        SpanValue::Number(number) => Value::IntValue(number),
    };
    KeyValue { key: name.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}
