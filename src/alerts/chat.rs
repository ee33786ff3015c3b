//! Formats an alert for each kind of webhook, and recognizes when the receiver has rejected it.
//!
//! DingTalk, WeCom and Feishu reject a message with status 200 and an error code in the body. The formats are
//! those of each service's manual for group robots, and of Slack's incoming webhooks.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, Mac};
use reqwest::{StatusCode, Url};
use serde_json::{Value, json};
use sha2::Sha256;

use super::message::AlertMessage;
use crate::config::raw::alerts::AlertFormat;

/// Feishu's error codes have at least four digits. Other receivers put an HTTP status into `code`.
const FEISHU_CODE_MIN: i64 = 1_000;
const QUOTE_CHARS_MAX: usize = 200;
/// A shorter piece of a URL is a word such as `send`, not a key.
const KEY_CHARS_MIN: usize = 5;

impl AlertFormat {
    /// Returns whether the service's size limit allows at least the headline of each alert in the message.
    pub fn has_room_for(self, message: &AlertMessage) -> bool {
        self.escaped(&message.headlines).len() <= self.text_bytes_max()
    }

    /// The URL and the body of the request. With a `secret` it is signed for the time `now_ms`.
    pub fn request(
        self,
        url: &Url,
        secret: Option<&str>,
        message: &AlertMessage,
        now_ms: u64,
    ) -> (Url, Value) {
        let (mut url, text) = (url.clone(), self.text(message));
        let mut body = match self {
            AlertFormat::Alertmanager => message.json.clone(),
            AlertFormat::Slack => json!({ "text": text }),
            AlertFormat::Dingtalk | AlertFormat::Wecom => {
                json!({ "msgtype": "text", "text": { "content": text } })
            }
            AlertFormat::Feishu => json!({ "msg_type": "text", "content": { "text": text } }),
        };
        match (self, secret) {
            (AlertFormat::Dingtalk, Some(secret)) => {
                let sign = signature(secret, &format!("{now_ms}\n{secret}"));
                url.query_pairs_mut()
                    .append_pair("timestamp", &now_ms.to_string())
                    .append_pair("sign", &sign);
            }
            (AlertFormat::Feishu, Some(secret)) => {
                let now_s = (now_ms / 1_000).to_string();
                body["sign"] = signature(&format!("{now_s}\n{secret}"), "").into();
                body["timestamp"] = now_s.into();
            }
            _ => {}
        }
        (url, body)
    }

    /// Returns why the webhook at `url` rejected the message, judging by its response, or `None` if it
    /// accepted it.
    pub fn refusal(self, url: &Url, status: StatusCode, body: &str) -> Option<String> {
        let is_chat = self != AlertFormat::Alertmanager;
        let json = serde_json::from_str::<Value>(body).ok().filter(Value::is_object);
        if let Some(error) = json.as_ref().and_then(|json| self.error_in(json)) {
            let hint = match is_chat {
                true => "",
                false => ". If this is a chat service, name it in alerts.format",
            };
            return Some(format!(
                "it returned HTTP status {status} with the error {}{hint}",
                quoted(&error, url)
            ));
        }
        // A response that is not from the chat service, such as a proxy's error page.
        let is_foreign = is_chat && json.is_none() && !matches!(body.trim(), "" | "ok");
        match (status.is_success(), is_foreign) {
            (true, false) => None,
            (false, false) => Some(format!("it returned HTTP status {status}")),
            (_, true) => {
                Some(format!("it returned HTTP status {status} with the body {:?}", quoted(body, url)))
            }
        }
    }

    /// Errors of the chat services are recognized in every format, as one may be used without being named.
    fn error_in(self, answer: &Value) -> Option<String> {
        if answer["ok"] == false {
            return Some(answer["error"].as_str().unwrap_or("(no description)").to_owned());
        }
        let feishu_code_min = if self == AlertFormat::Feishu { 1 } else { FEISHU_CODE_MIN };
        let forms = [
            ("errcode", "errmsg", 1),
            ("code", "msg", feishu_code_min),
            ("StatusCode", "StatusMessage", feishu_code_min),
        ];
        forms.into_iter().find_map(|(code, words, code_min)| {
            let code = answer[code].as_i64().or_else(|| answer[code].as_str()?.parse().ok())?;
            let words = answer[words].as_str().unwrap_or_default();
            let says_success = ["ok", "success"].iter().any(|word| words.eq_ignore_ascii_case(word));
            ((code < 0 || code >= code_min) && !says_success).then(|| format!("{code} ({words})"))
        })
    }

    /// The services refuse or cut longer texts. Feishu limits the whole request to 20 KB.
    fn text_bytes_max(self) -> usize {
        match self {
            AlertFormat::Alertmanager => usize::MAX,
            AlertFormat::Wecom => 2_048,
            AlertFormat::Slack | AlertFormat::Dingtalk | AlertFormat::Feishu => 15_000,
        }
    }

    /// Returns the whole text if it fits, or else only the headlines.
    fn text(self, message: &AlertMessage) -> String {
        let whole = Some(self.escaped(&message.text)).filter(|text| text.len() <= self.text_bytes_max());
        let mut text = whole.unwrap_or_else(|| self.escaped(&message.headlines));
        while text.len() > self.text_bytes_max() {
            text.pop();
        }
        text
    }

    /// The name of a table must not become a link, or a mention of everybody.
    fn escaped(self, text: &str) -> String {
        match self {
            AlertFormat::Alertmanager | AlertFormat::Dingtalk => text.to_owned(),
            AlertFormat::Slack => text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"),
            // These services have no escape syntax, but a zero-width space breaks a tag.
            AlertFormat::Wecom | AlertFormat::Feishu => text.replace('<', "<\u{200b}"),
        }
    }
}

fn signature(key: &str, text: &str) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(key.as_bytes()).expect("HMAC takes a key of any length");
    mac.update(text.as_bytes());
    STANDARD.encode(mac.finalize().into_bytes())
}

/// Shortens a receiver's response to one line, and hides the keys from its URL, which some receivers echo.
fn quoted(words: &str, url: &Url) -> String {
    let query = url
        .query()
        .unwrap_or_default()
        .split('&')
        .filter_map(|pair| pair.split_once('='))
        .map(|(_, value)| value);
    let keys = url.path().rsplit('/').find(|piece| !piece.is_empty()).into_iter().chain(query);
    let hidden = keys
        .filter(|key| key.len() >= KEY_CHARS_MIN)
        .fold(words.to_owned(), |words, key| words.replace(key, "***"));
    hidden.trim().chars().take(QUOTE_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::AlertFormat::{Alertmanager, Dingtalk, Feishu, Slack, Wecom};
    use super::*;

    fn url() -> Url {
        Url::parse("http://127.0.0.1/robot/send?access_token=hunter2").expect("a URL")
    }

    fn message(text: &str, headlines: &str) -> AlertMessage {
        AlertMessage {
            subject: String::new(),
            text: text.to_owned(),
            headlines: headlines.to_owned(),
            json: json!({}),
        }
    }

    #[test]
    fn the_services_are_recognized_by_their_urls() {
        for (url, format) in [
            ("https://oapi.dingtalk.com/robot/send?access_token=x", Dingtalk),
            ("https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=x", Wecom),
            ("https://open.feishu.cn/open-apis/bot/v2/hook/x", Feishu),
            ("https://hooks.slack.com/services/x", Slack),
            ("https://hooks.slack.com/triggers/x", Alertmanager),
            ("https://example.com/oapi.dingtalk.com", Alertmanager),
        ] {
            assert_eq!(AlertFormat::of_url(&Url::parse(url).expect("a URL")), format, "{url}");
        }
    }

    /// The signatures were computed with Python's `hmac`.
    #[test]
    fn each_service_gets_its_own_body_and_signature() {
        let request = |format: AlertFormat, secret| {
            format.request(&url(), secret, &message("a <b>", ""), 1_700_000_000_123)
        };
        assert_eq!(request(Slack, None), (url(), json!({ "text": "a &lt;b&gt;" })));
        assert_eq!(
            request(Wecom, None).1,
            json!({ "msgtype": "text", "text": { "content": "a <\u{200b}b>" } })
        );
        let (signed, body) = request(Dingtalk, Some("SECret"));
        assert_eq!(body, json!({ "msgtype": "text", "text": { "content": "a <b>" } }));
        assert_eq!(
            signed.query(),
            Some(
                "access_token=hunter2&timestamp=1700000000123&sign=OmGiPmJRcUwKhTAN7hkvSONpoCr1pXe%2Flu%2FelmLUltk%3D"
            )
        );
        let body = json!({
            "msg_type": "text", "content": { "text": "a <\u{200b}b>" },
            "timestamp": "1700000000", "sign": "5iSV9Pr3uPe5co6u1yZRRkYDEYGNySKiq4yfM953e9A=",
        });
        assert_eq!(request(Feishu, Some("SECret")), (url(), body));
    }

    #[test]
    fn a_text_that_is_too_long_gives_way_to_the_headlines() {
        let long = "表".repeat(700);
        assert_eq!(Wecom.text(&message(&long, "FIRING")), "FIRING");
        assert_eq!(Dingtalk.text(&message(&long, "FIRING")), long);
        assert!(!Wecom.has_room_for(&message(&long, &long)));
        assert_eq!(Wecom.text(&message(&long, &long)).len(), 2_046);
    }

    #[test]
    fn an_error_in_the_body_is_a_refusal_whether_or_not_the_format_is_named() {
        for (format, body, words) in [
            (Dingtalk, r#"{"errcode":310000,"errmsg":"sign not match"}"#, "310000 (sign not match)"),
            (Wecom, r#"{"errcode":-1,"errmsg":"bad key hunter2"}"#, "-1 (bad key ***)"),
            (Feishu, r#"{"code":19021,"data":{},"msg":"sign match fail"}"#, "19021 (sign match fail)"),
            (Slack, r#"{"ok":false,"error":"invalid_auth"}"#, "invalid_auth"),
        ] {
            for format in [format, Alertmanager] {
                let refusal = format.refusal(&url(), StatusCode::OK, body);
                assert!(refusal.as_ref().is_some_and(|why| why.contains(words)), "{refusal:?}");
            }
        }
        assert!(
            Slack
                .refusal(&url(), StatusCode::NOT_FOUND, "no_service")
                .is_some_and(|why| why.contains("no_service"))
        );
        assert!(Wecom.refusal(&url(), StatusCode::OK, "<html>Log in</html>").is_some());
    }

    #[test]
    fn the_usual_answers_of_success_are_no_refusal() {
        for (format, body) in [
            (Dingtalk, r#"{"errcode":0,"errmsg":"ok"}"#),
            (Feishu, r#"{"StatusCode":0,"StatusMessage":"success","code":0,"data":{},"msg":"success"}"#),
            (Slack, "ok"),
            (Alertmanager, "Thanks"),
            (Alertmanager, r#"{"code":200,"msg":"queued"}"#),
            (Alertmanager, r#"{"code":10000,"msg":"Success"}"#),
        ] {
            assert_eq!(format.refusal(&url(), StatusCode::OK, body), None, "{body}");
        }
    }
}
