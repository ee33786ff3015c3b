//! Converts a geometry from well-known binary to well-known text, with the spaces that Maxwell's output has. Source: OGC
//! Simple Feature Access, part 1, sections 7 and 8.

use std::io::Write as _;

/// Collections may be nested this deep.
const DEPTH_MAX: u32 = 64;
const NAMES: [&str; 7] =
    ["POINT", "LINESTRING", "POLYGON", "MULTIPOINT", "MULTILINESTRING", "MULTIPOLYGON", "GEOMETRYCOLLECTION"];

/// Returns `None`, after appending some text, if the bytes are not a geometry. Servers store them as little-endian.
pub(super) fn write(out: &mut Vec<u8>, mut wkb: &[u8]) -> Option<()> {
    geometry(out, &mut wkb, true, 0)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*first)
}

fn geometry(out: &mut Vec<u8>, rest: &mut &[u8], is_named: bool, depth: u32) -> Option<()> {
    let [1, kind @ 1..=7, 0, 0, 0] = take::<5>(rest).filter(|_| depth < DEPTH_MAX)? else { return None };
    if is_named {
        write!(out, "{} ", NAMES[usize::from(kind) - 1]).ok()?;
    }
    match kind {
        1 => {
            out.push(b'(');
            point(out, rest)?;
            out.push(b')');
            Some(())
        }
        2 => list(out, rest, &point),
        3 => list(out, rest, &|out, rest| list(out, rest, &point)),
        _ => list(out, rest, &|out, rest| geometry(out, rest, kind == 7, depth + 1)),
    }
}

fn point(out: &mut Vec<u8>, rest: &mut &[u8]) -> Option<()> {
    let (x, y) = (f64::from_le_bytes(take(rest)?), f64::from_le_bytes(take(rest)?));
    write!(out, "{x} {y}").ok()
}

type WriteItem<'a> = &'a dyn Fn(&mut Vec<u8>, &mut &[u8]) -> Option<()>;

fn list(out: &mut Vec<u8>, rest: &mut &[u8], item: WriteItem<'_>) -> Option<()> {
    let count = u32::from_le_bytes(take(rest)?);
    for at in 0..count {
        out.extend_from_slice(if at == 0 { b"(" } else { b", " });
        item(out, rest)?;
    }
    out.extend_from_slice(if count == 0 { b"EMPTY" } else { b")" });
    Some(())
}
