//! Shrinks a failing differential test case, by removing every part that the failure does not need.

use std::time::{Duration, Instant};

use super::case::{CasePart, RemovedParts};

/// How long to go on.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub tries_max: u32,
    pub time_max: Duration,
}

/// Removes as much as `differs` allows, trying halves, quarters and so on of each level. The levels go from
/// large parts to small ones. `text` renders a case, so that removals without an effect are not tried. When a
/// limit is reached, the best result so far is returned.
pub async fn shrink(
    levels: &[Vec<CasePart>],
    limits: Limits,
    text: impl Fn(&RemovedParts) -> String,
    mut differs: impl AsyncFnMut(&RemovedParts) -> bool,
) -> RemovedParts {
    let mut out = RemovedParts::new();
    let mut tries = 0;
    let began = Instant::now();
    loop {
        let before = text(&out);
        for level in levels {
            let mut size = level.len().div_ceil(2);
            while size > 0 {
                for some in level.chunks(size) {
                    let mut smaller = out.clone();
                    smaller.extend(some);
                    let same = text(&smaller) == text(&out);
                    if !same && (tries == limits.tries_max || began.elapsed() > limits.time_max) {
                        return out;
                    }
                    tries += u32::from(!same);
                    if same || differs(&smaller).await {
                        out = smaller;
                    }
                }
                size = if size == 1 { 0 } else { size.div_ceil(2) };
            }
        }
        // What is left may go now that something behind it went.
        if text(&out) == before {
            return out;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { tries_max: 1_000, time_max: Duration::from_secs(60) };

    fn levels() -> Vec<Vec<CasePart>> {
        vec![(0..7).map(CasePart).collect(), (7..100).map(CasePart).collect()]
    }

    fn left(out: &RemovedParts) -> Vec<u32> {
        (0..100).filter(|part| !out.contains(&CasePart(*part))).collect()
    }

    fn text(out: &RemovedParts) -> String {
        format!("{:?}", left(out))
    }

    #[tokio::test]
    async fn only_what_the_difference_needs_is_left() {
        let needs =
            async |out: &RemovedParts| [3, 17, 18, 99].iter().all(|part| !out.contains(&CasePart(*part)));
        assert_eq!(left(&shrink(&levels(), LIMITS, text, needs).await), [3, 17, 18, 99]);
    }

    #[tokio::test]
    async fn what_another_part_held_in_place_goes_after_it() {
        // 2 may go only once 50 is gone.
        let needs = async |out: &RemovedParts| !out.contains(&CasePart(2)) || out.contains(&CasePart(50));
        assert_eq!(left(&shrink(&levels(), LIMITS, text, needs).await), Vec::<u32>::new());
    }

    #[tokio::test]
    async fn no_more_is_tried_than_allowed() {
        let mut tried = 0;
        let count = async |_: &RemovedParts| {
            tried += 1;
            false
        };
        shrink(&levels(), Limits { tries_max: 9, ..LIMITS }, text, count).await;
        assert_eq!(tried, 9);
    }
}
