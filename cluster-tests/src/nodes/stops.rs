//! Lets a test wait until a direction has stopped with an expected stop code and reason.

use std::fmt::Debug;

use weft_actors::status::{ChannelState, ChannelStatus};
use weft_core::common::stop::StopCode;

use super::{Deployment, PATIENCE};
use crate::wait::wait_until;

/// The code that a test expects of a stop or a hold.
pub trait ExpectedCode: Copy + Debug {
    fn admits(self, code: StopCode) -> bool;

    /// Whether a reason has this code, is one line, and contains all of `words`: the names of tables, servers and the like.
    fn is_met(self, code: Option<StopCode>, reason: &str, words: &[&str]) -> bool {
        let names_all = words.iter().all(|word| reason.contains(word));
        code.is_some_and(|code| self.admits(code)) && names_all && !reason.contains('\n')
    }
}

impl ExpectedCode for StopCode {
    fn admits(self, code: StopCode) -> bool {
        self == code
    }
}

/// For a loss that several checks can find, whichever comes first.
#[derive(Debug, Clone, Copy)]
pub struct AnyGap;

impl ExpectedCode for AnyGap {
    fn admits(self, code: StopCode) -> bool {
        code.is_gap()
    }
}

impl Deployment {
    /// Waits until a direction into the site of node `index` is stopped with this code and these words in its reason.
    pub async fn wait_stop(
        &self,
        (index, channel, from): (usize, &str, &str),
        code: impl ExpectedCode,
        words: &[&str],
    ) -> ChannelStatus {
        let look = async || {
            let now = self.direction(index, channel, from).await?;
            let is_so = code.is_met(now.code, now.reason.as_deref().unwrap_or_default(), words);
            if is_so && now.state == ChannelState::Stopped { Ok(now) } else { Err(format!("{now:?}")) }
        };
        wait_until(PATIENCE, &format!("{channel} from {from} is stopped: {code:?} {words:?}"), look).await
    }
}
