//! Computes trace and span ids, and samples the transactions that are traced.

use std::fmt;
use std::num::NonZeroU32;

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128_with_seed};

use crate::common::scn::Scn;

/// The trace of one transaction. Printed as 32 hexadecimal digits, as trace viewers take it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TraceId(pub u128);

/// One span of a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpanId(pub u64);

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl TraceId {
    /// Returns the id of the trace's root span, which is the same on every node.
    pub fn root(self) -> SpanId {
        self.span("")
    }

    /// Returns the id of the trace's span with this name. Other spans can refer to it before it exists.
    pub fn span(self, name: &str) -> SpanId {
        // 0 stands for no span.
        SpanId(xxh3_64_with_seed(name.as_bytes(), self.0 as u64).max(1))
    }
}

/// Samples the transactions of one instance by hash, so that every node traces the same ones.
///
/// An id is the 128-bit XXH3 hash of the transaction's SCN, seeded by the cluster and instance. Its last 56
/// bits decide, as in the W3C's Trace Context (level 2) and OpenTelemetry's consistent sampling. Collectors
/// that sample further therefore keep or drop whole traces.
#[derive(Debug, Clone, Copy)]
pub struct TraceSampler {
    seed: u64,
    /// Ids whose last 56 bits are below this are not sampled.
    threshold: u64,
}

const DECIDING_BITS: u32 = 56;

impl TraceSampler {
    /// Samples one in `one_in` transactions of the instance with this full name.
    pub fn new(cluster: &str, instance: &str, one_in: NonZeroU32) -> TraceSampler {
        let all = 1_u64 << DECIDING_BITS;
        TraceSampler {
            seed: xxh3_64(format!("{cluster}/{instance}").as_bytes()),
            threshold: all - all / u64::from(one_in.get()),
        }
    }

    /// Returns the trace id of this change's transaction, whether it is sampled or not.
    pub fn id(&self, change: Scn) -> TraceId {
        // 0 stands for no trace.
        TraceId(xxh3_128_with_seed(&change.transaction().to_bytes(), self.seed).max(1))
    }

    /// Returns the trace id if the change's transaction is sampled.
    pub fn drawn(&self, change: Scn) -> Option<TraceId> {
        let id = self.id(change);
        let deciding = id.0 as u64 & ((1 << DECIDING_BITS) - 1);
        (deciding >= self.threshold).then_some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw(instance: &str, one_in: u32) -> TraceSampler {
        TraceSampler::new("shop", instance, NonZeroU32::new(one_in).expect("not zero"))
    }

    fn scn(n: u64) -> Scn {
        Scn::of_transaction(1, 2, 400 * n)
    }

    /// Nodes of other releases and on other machines must compute the same ids.
    #[test]
    fn ids_are_what_they_were() {
        let id = draw("sh.main", 1).id(scn(1));
        assert_eq!(id.to_string(), "4059331e59dbc3c6dab4e9931883b46d");
        assert_eq!(format!("{:016x}", id.root().0), "17085a6ac709fc78");
    }

    #[test]
    fn all_rows_of_a_transaction_are_in_one_trace_and_other_instances_have_others() {
        let (sh, bj) = (draw("sh.main", 1), draw("bj.main", 1));
        assert_eq!(sh.drawn(scn(7)), sh.drawn(scn(7).with_row(3)));
        assert_ne!(sh.id(scn(7)), sh.id(scn(8)));
        assert_ne!(sh.id(scn(7)), bj.id(scn(7)));
        assert_ne!(sh.id(scn(7)).root(), sh.id(scn(7)).span("to bj.main"));
    }

    #[test]
    fn about_one_in_so_many_is_drawn_and_whoever_draws_fewer_draws_among_those() {
        let (all, some, few) = (draw("sh.main", 1), draw("sh.main", 10), draw("sh.main", 100));
        let drawn = |draw: &TraceSampler| (0..100_000).filter(|n| draw.drawn(scn(*n)).is_some()).count();
        assert_eq!(drawn(&all), 100_000);
        assert!((9_500..10_500).contains(&drawn(&some)), "{}", drawn(&some));
        assert!((850..1_150).contains(&drawn(&few)), "{}", drawn(&few));
        let among = (0..100_000).all(|n| few.drawn(scn(n)).is_none() || some.drawn(scn(n)).is_some());
        assert!(among);
    }
}
