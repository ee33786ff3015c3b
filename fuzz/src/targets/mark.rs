//! Fuzzes the body of a `weft.mark` row, which capture must decode whoever wrote it.

use arbitrary::Unstructured;
use weft_core::capture::mark::Mark;
use weft_core::common::formats::Formats;

use crate::make;

pub fn run(data: &[u8]) {
    if let Ok(mark) = Mark::decode(data) {
        assert_eq!(Mark::decode(&mark.encode()), Ok(mark));
    }
    if let Ok(mark) = make::mark(&mut Unstructured::new(data)) {
        assert_eq!(Mark::decode(&mark.encode_for(Formats::Previous)).as_ref(), Ok(&mark));
        assert_eq!(Mark::decode(&mark.encode()), Ok(mark));
    }
}
