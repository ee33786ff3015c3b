//! A reason as one string, `text [code]`. This is its form on the peer link and in the column `weft.line.why`.
//!
//! Release e7a59f37 shares both, and has only a string there. It shows the tag as part of the text, and passes it on
//! unchanged. It recognizes a gap by one sentence, which is therefore added to every gap that is sent, and looked for in
//! every reason that is received.

use super::code::StopCode;
use super::reason::Reason;

/// The sentence by which release e7a59f37 recognizes a gap. It must not change.
const OLD_GAP_SENTENCE: &str = "begin anew: run `weft copy start CHANNEL --to INSTANCE`, which goes on from now and makes \
                                the tables equal (docs/operations.md, \"Begin anew\")";

impl Reason {
    pub fn to_tagged(&self) -> String {
        let Reason { code, text, .. } = self;
        if code.is_gap() {
            format!("{text}; {OLD_GAP_SENTENCE} [{code}]")
        } else {
            format!("{text} [{code}]")
        }
    }

    /// A reason without a known tag gets the code `untagged`, unless it is a gap.
    pub fn from_tagged(line: &str, untagged: StopCode) -> Reason {
        let tag = line.strip_suffix(']').and_then(|rest| rest.rsplit_once(" ["));
        let tagged = tag.and_then(|(text, code)| {
            let code = StopCode::parse(code)?;
            // A name at the end of an old reason can look like a tag. That alone must never make a gap.
            let text =
                if code.is_gap() { text.strip_suffix(OLD_GAP_SENTENCE)?.strip_suffix("; ")? } else { text };
            Some(code.because(text))
        });
        tagged.unwrap_or_else(|| match line.contains(OLD_GAP_SENTENCE) {
            true => StopCode::ChangesLost.because(line.replace(OLD_GAP_SENTENCE, "resynchronize")),
            false => untagged.because(line),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spelled as that release has it.
    const OF_THE_RELEASE: &str = concat!(
        "begin anew: run `weft copy start CHANNEL --to INSTANCE`, which goes on from now and makes the ",
        "tables equal (docs/operations.md, \"Begin anew\")"
    );

    fn read(line: &str) -> Reason {
        Reason::from_tagged(line, StopCode::Other)
    }

    #[test]
    fn every_reason_comes_back_and_the_release_sees_exactly_the_gaps() {
        for code in StopCode::ALL {
            let reason = code.because("shop.t [x] is odd");
            let line = reason.to_tagged();
            assert_eq!(line.contains(OF_THE_RELEASE), code.is_gap(), "{line}");
            assert_eq!(read(&line), reason);
            let passed_on = format!("sh.main is not captured: {line}");
            assert_eq!(read(&passed_on), reason.context("sh.main is not captured"));
        }
    }

    #[test]
    fn a_reason_of_the_release_is_a_gap_only_if_it_has_the_sentence() {
        let gap = read(&format!("it is purged; start another node, or {OF_THE_RELEASE}"));
        assert_eq!(gap, StopCode::ChangesLost.because("it is purged; start another node, or resynchronize"));
        for line in ["the disk is full", "there is no table shop.t [binlog-purged]", ""] {
            assert_eq!(read(line), StopCode::Other.because(line));
        }
    }

    #[test]
    fn a_gap_of_a_later_release_is_still_a_gap() {
        assert!(read(&format!("it is gone; {OF_THE_RELEASE} [not-invented-yet]")).is_gap());
        assert_eq!(read("it is slow [not-invented-yet]").code, StopCode::Other);
    }
}
