//! Polls for a condition until a deadline, so that tests need no fixed sleeps.

use std::time::{Duration, Instant};

/// The pause between two polls is a fifteenth of the time so far plus twice the duration of the poll, within
/// these limits. This leaves the processor to whatever is being waited for.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(300);

/// Calls `look` until it gives `Ok`, and returns what it gave.
///
/// # Panics
/// At the deadline, saying what was waited for and what `look` last saw (its `Err`).
pub async fn wait_until<T>(
    deadline: Duration,
    what: &str,
    look: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    poll(deadline, PAUSE_MAX, what, look).await
}

/// Like [`wait_until`], but always polls at the shortest interval. Use it for a state that soon passes, or to
/// measure a time.
pub async fn watch_for<T>(deadline: Duration, what: &str, look: impl AsyncFnMut() -> Result<T, String>) -> T {
    poll(deadline, PAUSE_MIN, what, look).await
}

async fn poll<T, F>(deadline: Duration, pause_max: Duration, what: &str, mut look: F) -> T
where
    F: AsyncFnMut() -> Result<T, String>,
{
    let began = Instant::now();
    let mut last_seen = String::from("nothing: not one look ended");
    loop {
        let look_began = Instant::now();
        let left = deadline.saturating_sub(began.elapsed());
        match tokio::time::timeout(left, look()).await {
            Ok(Ok(found)) => return found,
            Ok(Err(seen)) => last_seen = seen,
            Err(_) => {}
        }
        assert!(began.elapsed() < deadline, "waited {deadline:?} for {what}; last seen: {last_seen}");
        let pause = began.elapsed() / 15 + look_began.elapsed() * 2;
        tokio::time::sleep(pause.clamp(PAUSE_MIN, pause_max)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_success_is_returned() {
        let mut looks = 0;
        let found = wait_until(Duration::from_secs(5), "three looks", async || {
            looks += 1;
            if looks == 3 { Ok(looks) } else { Err(format!("{looks} looks")) }
        })
        .await;
        assert_eq!(found, 3);
    }

    #[tokio::test]
    #[should_panic(expected = "for a wonder; last seen: nothing new")]
    async fn the_deadline_says_what_was_last_seen() {
        wait_until(Duration::from_millis(50), "a wonder", async || Err::<(), _>(String::from("nothing new")))
            .await;
    }
}
