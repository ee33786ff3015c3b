//! Tests of scanning hand-made events for rows, keys, marks and heartbeats.

use proptest::prelude::*;

use super::*;
use crate::capture::binlog::format::tests::mariadb;
use crate::capture::key::KeyHasher;
use crate::capture::ledger::{Ledger, LedgerView};
use crate::capture::mark::{Carried, Eviction, Mark, NamedKeys};
use crate::capture::stamp;
use crate::common::catalog::{Column, ForeignKey, UniqueKey};
use crate::common::flavour::Flavour;
use crate::common::key_hash::{last_verdict, verdict_for};
use crate::common::scn::Scn;
use crate::common::tables::TableName;

const HERE: InstanceId = InstanceId(1);
const THERE: InstanceId = InstanceId(2);

fn event(kind: EventType, body: &[u8]) -> Vec<u8> {
    let event_size = (HEADER_BYTES + body.len()) as u32;
    let header = EventHeader { timestamp: 1, kind, server_id: 1, event_size, log_pos: 0, flags: 0 };
    [&header.to_bytes()[..], body].concat()
}

fn table_map(id: u8, schema: &str, table: &str, types: &[u8], meta: &[u8]) -> Vec<u8> {
    let mut body = vec![id, 0, 0, 0, 0, 0, 1, 0];
    for name in [schema, table] {
        body.push(name.len() as u8);
        body.extend(name.bytes());
        body.push(0);
    }
    body.push(types.len() as u8);
    body.extend(types);
    body.push(meta.len() as u8);
    body.extend(meta);
    body.push(0xff);
    event(EventType::TableMap, &body)
}

fn rows(id: u8, kind: EventType, columns: u8, images: &[Vec<u8>]) -> Vec<u8> {
    let mut body = vec![id, 0, 0, 0, 0, 0, 1, 0, columns];
    body.push(0xff);
    if kind == EventType::UpdateRowsV1 {
        body.push(0xff);
    }
    images.iter().for_each(|image| body.extend(image));
    event(kind, &body)
}

/// `shop.t (id INT PRIMARY KEY, name VARCHAR(20) UNIQUE)`.
fn shop() -> Vec<u8> {
    table_map(9, "shop", "t", &[3, 15], &[20, 0])
}

fn image(id: i32, name: Option<&str>) -> Vec<u8> {
    let mut image = vec![if name.is_some() { 0 } else { 2 }];
    image.extend(id.to_le_bytes());
    if let Some(name) = name {
        image.push(name.len() as u8);
        image.extend(name.bytes());
    }
    image
}

fn mark_events(mark: &Mark) -> Vec<u8> {
    let mut image = vec![0];
    for text in ["orders", "bj.main"] {
        image.extend([text.len() as u8, 0]);
        image.extend(text.bytes());
    }
    image.extend([0; 2]);
    image.extend([0; 8]);
    let body = mark.encode();
    image.extend((body.len() as u32).to_le_bytes());
    image.extend(body);
    let map = table_map(7, "weft", "mark", &[15, 15, 2, 8, 252], &[0, 1, 8, 2, 4]);
    [map, rows(7, EventType::UpdateRowsV1, 5, &[image.clone(), image])].concat()
}

fn heartbeat_events(instance: &str, written: u64) -> Vec<u8> {
    let mut image = vec![0, instance.len() as u8, 0];
    image.extend(instance.bytes());
    image.extend(written.to_le_bytes());
    image.extend([1, 0, b'n']);
    let map = table_map(8, "weft", "heartbeat", &[15, 8, 15], &[8, 2, 0, 1]);
    [map, rows(8, EventType::WriteRowsV1, 3, &[image])].concat()
}

#[test]
fn all_rows_of_a_heartbeat_transaction_are_read() {
    let events = [heartbeat_events("sh.main", 1), heartbeat_events("/feeds/0", 1)].concat();
    let row = |name: &str| (name.to_owned(), "n".to_owned());
    assert_eq!(stamp::heartbeat_rows(&events, &mariadb()), Some(vec![row("sh.main"), row("/feeds/0")]));
    assert_eq!(stamp::heartbeat_rows(&events[..events.len() - 1], &mariadb()), None);
}

/// Its instance has a number that would be negative with a sign.
const LOST: Version = Version::new(Micros(40), InstanceId(0xF000_0001));

/// An update of `weft.conflict` up to its `ruling`, with texts for all columns.
fn ruling_events(row: KeyHash, ruling: &str) -> Vec<u8> {
    let image = |ruling: &str| {
        let mut texts = vec![String::new(); 20];
        (texts[7], texts[15]) = (format!("{row:?}"), ruling.to_owned());
        let values = texts.iter().flat_map(|text| [text.len() as u8].into_iter().chain(text.bytes()));
        let change = LOST.time.0.to_le_bytes().into_iter().chain(LOST.origin.0.to_le_bytes());
        [0; 3].into_iter().chain(values).chain(change).collect::<Vec<u8>>()
    };
    let mut map = table_map(6, "weft", "conflict", &[&[15; 20][..], &[8, 3]].concat(), &[64, 0].repeat(20));
    map.extend([0xff; 2]);
    let body = [&[6, 0, 0, 0, 0, 0, 1, 0, 22][..], &[0xff; 6], &image("open"), &image(ruling)].concat();
    [event(EventType::TableMap, &map[HEADER_BYTES..]), event(EventType::UpdateRowsV1, &body)].concat()
}

fn version() -> Arc<TableVersion> {
    let column = |name: &str, type_code, meta, collation| Column {
        name: name.into(),
        type_code,
        meta,
        nullable: true,
        unsigned: false,
        collation,
        column_type: None,
        default: None,
        generated: false,
        labels: vec![],
    };
    Arc::new(TableVersion {
        name: TableName::new("shop", "t"),
        columns: vec![column("id", 3, 0, 0), column("name", 15, 20, 45)],
        primary_key: vec![0],
        unique_keys: vec![UniqueKey { name: "name".into(), columns: vec![1] }],
        foreign_keys: vec![ForeignKey {
            parent: TableName::new("shop", "names"),
            parent_key: "PRIMARY".into(),
            columns: vec![1],
        }],
        exact: true,
    })
}

fn scan(events: Vec<u8>) -> Result<Scanned, ScanError> {
    let mut resolve = |map: &TableMap<'_>| {
        if map.name() == TableName::new("shop", "t") {
            Resolved::Wanted(CatalogId(4), version())
        } else {
            Resolved::Unknown
        }
    };
    Scanner::new("sh.main").scan(&Bytes::from(events), &mariadb(), 0, &mut resolve)
}

fn mark(named: Vec<NamedKeys>, evictions: Vec<Eviction>) -> Mark {
    let watermark = Scn::of_transaction(1, 1, 1);
    Mark { named, evictions, ..Mark::at(THERE, watermark, Micros(3)) }
}

/// The key of the row with this id, as the scan hashes it.
fn key(id: i32) -> KeyHash {
    let events = [shop(), rows(9, EventType::WriteRowsV1, 2, &[image(id, None)])].concat();
    scan(events).expect("readable").rows.rows[0].key
}

#[test]
fn rows_are_found_with_their_keys_and_images() {
    let update = rows(9, EventType::UpdateRowsV1, 2, &[image(1, Some("a")), image(2, Some("B"))]);
    let more = rows(9, EventType::DeleteRowsV1, 2, &[image(3, Some("c")), image(4, None)]);
    let scanned = scan([shop(), update, more].concat()).expect("readable");
    let Rows { tables, rows, unique, .. } = &scanned.rows;
    assert_eq!((tables.len(), tables[0].version, tables[0].table_map.at), (1, CatalogId(4), 0));
    assert_eq!(&scanned.raw[tables[0].table_map.range()], &shop()[..]);
    let kinds: Vec<_> = rows.iter().map(|row| (row.row, row.kind)).collect();
    assert_eq!(kinds, [(1, RowKind::Update), (2, RowKind::Delete), (3, RowKind::Delete)]);
    assert_eq!((rows[0].key, rows[0].old_key()), (key(2), Some(key(1))));
    assert_eq!((rows[1].key, rows[1].old_key(), rows[1].after), (key(3), None, Span::NONE));
    assert_eq!(&scanned.raw[rows[0].before.range()], &image(1, Some("a"))[..]);
    assert_eq!(&scanned.raw[rows[0].after.range()], &image(2, Some("B"))[..]);
    let stamps: Vec<_> = unique.iter().map(|stamp| (stamp.row, stamp.after, stamp.changed)).collect();
    assert_eq!(stamps, [(0, false, true), (0, true, true), (1, false, true)]);
}

#[test]
fn a_unique_value_that_the_collation_calls_equal_is_not_changed() {
    let update = rows(9, EventType::UpdateRowsV1, 2, &[image(1, Some("a")), image(1, Some("A "))]);
    let scanned = scan([shop(), update].concat()).expect("readable");
    assert_eq!(scanned.rows.rows[0].moved, None);
    let stamps: Vec<_> = scanned.rows.unique.iter().map(|stamp| (stamp.after, stamp.changed)).collect();
    assert_eq!(stamps, [(true, false)]);
}

#[test]
fn rows_name_the_parents_that_they_begin_or_cease_to_refer_to() {
    let insert = rows(9, EventType::WriteRowsV1, 2, &[image(1, Some("a")), image(2, None)]);
    let updates = [("a", "b"), ("b", "B ")].map(|(old, new)| [image(1, Some(old)), image(1, Some(new))]);
    let update = rows(9, EventType::UpdateRowsV1, 2, &updates.concat());
    let delete = rows(9, EventType::DeleteRowsV1, 2, &[image(1, Some("B "))]);
    let scanned = scan([shop(), insert, update, delete].concat()).expect("readable");
    let mut hasher = KeyHasher::new(&TableName::new("shop", "names"), "PRIMARY");
    let mut parent = |name: &str| {
        hasher.push(&version().columns[1], &Value::Bytes(name.as_bytes()));
        hasher.finish().expect("a value")
    };
    let stamp = |row, hash| ParentStamp { row, hash, side: ParentSide::Child };
    let (a, b) = (parent("A"), parent("b"));
    assert_eq!(scanned.rows.parents, [stamp(0, a), stamp(2, a), stamp(2, b), stamp(4, b)]);
}

#[test]
fn the_mark_and_the_heartbeat_are_heard_and_their_rows_left_out() {
    let there = Version::new(Micros(90), THERE);
    let said = mark(vec![NamedKeys { version: there, keys: vec![key(1)] }], vec![]);
    let insert = rows(9, EventType::WriteRowsV1, 2, &[image(1, None), image(2, None)]);
    let events = [mark_events(&said), heartbeat_events("sh.main", 50), shop(), insert].concat();
    let mut scanned = scan(events).expect("readable");
    let placed = PlacedMark { rows_before: 0, mark: said };
    assert_eq!((&scanned.marks[..], scanned.heartbeat), (&[placed][..], Some(Micros(50))));
    assert_eq!(scanned.rows.tables.len(), 1);
    let mut ledger = Ledger::default();
    stamp::stamp(&mut scanned.rows, &scanned.marks, &mut ledger, HERE, Micros(60));
    let versions: Vec<_> = scanned.rows.rows.iter().map(|row| row.version).collect();
    assert_eq!(versions, [there, Version::new(Micros(60), HERE)]);
    let other = scan(heartbeat_events("bj.main", 50)).expect("readable");
    assert_eq!(other.heartbeat, None);
}

#[test]
fn a_row_is_a_verdict_where_its_transaction_overturns_a_conflict_of_it() {
    let insert = rows(9, EventType::WriteRowsV1, 2, &[image(1, None), image(2, None), image(3, None)]);
    // The last one found its row as it wanted it.
    let closed =
        [(1, "overturned"), (2, "upheld"), (4, "overturned")].map(|(id, how)| ruling_events(key(id), how));
    let Scanned { mut rows, overturned, .. } =
        scan([shop(), insert, closed.concat()].concat()).expect("readable");
    let (mut ledger, mut follower, local) =
        (Ledger::default(), Ledger::default(), Version::new(Micros(60), HERE));
    stamp::stamp(&mut rows, &[], &mut ledger, HERE, local.time);
    stamp::note_verdicts(&mut rows, &overturned, &mut ledger, local);
    stamp::record_stamped(&rows, &mut follower);
    for ledger in [ledger, follower] {
        assert_eq!(
            [1, 2, 3, 4].map(|id| ledger.newest(&last_verdict(key(id)))),
            [Some(local), None, None, None]
        );
        assert_eq!([1, 2, 4].map(|id| ledger.newest(&verdict_for(key(id), local))), [Some(LOST), None, None]);
    }
}

#[test]
fn a_conflict_log_that_cannot_be_read_stops_nothing() {
    let update = rows(6, EventType::UpdateRowsV1, 1, &[vec![0, 1], vec![0, 2]]);
    for (types, meta) in [(&[1][..], &[][..]), (&[15], &[64, 0]), (&[200], &[]), (&[1, 1], &[])] {
        let scanned = scan([table_map(6, "weft", "conflict", types, meta), update.clone()].concat());
        assert_eq!(scanned.map(|scanned| scanned.overturned), Ok(Vec::new()), "{types:?}");
    }
}

#[test]
fn an_evicted_row_that_was_never_there_is_appended_as_a_row() {
    let there = Version::new(Micros(90), THERE);
    let events = [shop(), rows(9, EventType::DeleteRowsV1, 2, &[image(5, Some("x"))])].concat();
    let eviction = Eviction { key: key(5), version: there.evicted(), events };
    let said = mark(vec![], vec![eviction.clone()]);
    let insert = rows(9, EventType::WriteRowsV1, 2, &[image(1, None)]);
    let mut scanned = scan([mark_events(&said), shop(), insert].concat()).expect("readable");
    let mut ledger = Ledger::default();
    stamp::stamp(&mut scanned.rows, &scanned.marks, &mut ledger, HERE, Micros(60));
    let evicted = &scanned.rows.rows[1];
    assert_eq!((evicted.row, evicted.kind, evicted.version), (2, RowKind::Evict, there.evicted()));
    assert_eq!(&scanned.raw[evicted.before.range()], &image(5, Some("x"))[..]);
    assert_eq!(ledger.newest(&key(5)), Some(there.evicted()));
    let wrong = mark(vec![], vec![Eviction { key: key(6), ..eviction.clone() }]);
    assert_eq!(scan(mark_events(&wrong)), Err(ScanError::WrongCarried));
    // A change of the row after the eviction, in the same transaction, makes it void.
    let later = NamedKeys { version: Version::new(Micros(91), THERE), keys: vec![key(5)] };
    let void = scan(mark_events(&mark(vec![later], vec![eviction]))).expect("readable");
    assert!(void.rows.rows.is_empty());
}

/// A mark that names rows 5 and 6 with this version, the events between, and one that carries a write of
/// row 5 and a delete of row 6.
fn carrying(version: Version, between: Vec<u8>) -> Vec<u8> {
    let write = [shop(), rows(9, EventType::WriteRowsV1, 2, &[image(5, Some("x"))])].concat();
    let delete = [shop(), rows(9, EventType::DeleteRowsV1, 2, &[image(6, None)])].concat();
    let carried = |key, events| Carried { key, version, events };
    let carried = vec![carried(key(5), write), carried(key(6), delete)];
    let named = mark(vec![NamedKeys { version, keys: vec![key(5), key(6)] }], vec![]);
    let behind = Mark { carried, ..mark(vec![], vec![]) };
    [mark_events(&named), shop(), between, mark_events(&behind)].concat()
}

#[test]
fn a_carried_change_stands_behind_the_others_where_it_left_no_event() {
    let there = Version::new(Micros(90), THERE);
    let local = rows(9, EventType::WriteRowsV1, 2, &[image(1, None)]);
    let mut scanned = scan(carrying(there, local.clone())).expect("readable");
    let mut ledger = Ledger::default();
    stamp::stamp(&mut scanned.rows, &scanned.marks, &mut ledger, HERE, Micros(60));
    let found: Vec<_> = scanned.rows.rows.iter().map(|row| (row.key, row.kind, row.version)).collect();
    let expected = [
        (key(1), RowKind::Insert, Version::new(Micros(60), HERE)),
        (key(5), RowKind::Insert, there),
        (key(6), RowKind::Delete, there),
    ];
    assert_eq!(found, expected);
    assert_eq!(&scanned.raw[scanned.rows.rows[1].after.range()], &image(5, Some("x"))[..]);
    assert!(scanned.rows.silent.is_empty(), "what is carried is not silent");
    let own_end = stamp::carried::own_events_end(&scanned.raw);
    let is_own = |at: usize| scanned.rows.rows[at].after.range().end <= own_end;
    assert_eq!([is_own(0), is_own(1)], [true, false], "feeds tell by that which rows changed here");
    let evicted = scan(carrying(there.evicted(), local));
    assert_eq!(evicted, Err(ScanError::WrongCarried), "an evicted row is not written");
}

#[test]
fn a_carried_change_that_left_an_event_or_is_void_is_left_out() {
    let there = Version::new(Micros(90), THERE);
    let keys = |events: Vec<u8>| {
        let scanned = scan(events).expect("readable");
        scanned.rows.rows.iter().map(|row| row.key).collect::<Vec<_>>()
    };
    let update = || rows(9, EventType::UpdateRowsV1, 2, &[image(5, Some("a")), image(5, Some("x"))]);
    assert_eq!(keys(carrying(there, update())), [key(5), key(6)]);
    // What came before the mark that names it is another change; what comes behind counts.
    let before = [shop(), update(), carrying(there, vec![])].concat();
    assert_eq!(keys(before), [key(5), key(5), key(6)]);
    let behind = [carrying(there, vec![]), shop(), update()].concat();
    assert_eq!(keys(behind), [key(5), key(6)]);
    let later = vec![NamedKeys { version: Version::new(Micros(91), THERE), keys: vec![key(5)] }];
    assert_eq!(keys([carrying(there, vec![]), mark_events(&mark(later, vec![]))].concat()), [key(6)]);
}

#[test]
fn what_is_not_known_or_not_expected_is_named() {
    let unknown = table_map(1, "shop", "other", &[3], &[]);
    let name = TableName::new("shop", "other");
    let flavour = Flavour::MariaDb;
    let error = ScanError::UnknownTable { name, table_map: unknown.clone(), flavour };
    assert_eq!(scan(unknown.clone()), Err(error.clone()));
    // Also where only the mark has it: the evicted row was never there. Its events say whose they are.
    let version = Version::new(Micros(90), THERE).evicted();
    let ScanError::UnknownTable { name, .. } = error else { unreachable!("as above") };
    for (kind, flavour) in
        [(EventType::DeleteRowsV1, Flavour::MariaDb), (EventType::DeleteRowsV2, Flavour::MySql)]
    {
        let events = [unknown.clone(), rows(1, kind, 1, &[vec![0, 1, 0, 0, 0]])].concat();
        let eviction = Eviction { key: key(5), version, events };
        let (name, table_map) = (name.clone(), unknown.clone());
        let error = ScanError::UnknownTable { name, table_map, flavour };
        assert_eq!(scan(mark_events(&mark(vec![], vec![eviction]))), Err(error));
    }
    assert_eq!(scan(event(EventType::Xid, &[0; 8])), Err(ScanError::Unexpected(16)));
    let lost = rows(3, EventType::WriteRowsV1, 2, &[image(1, None)]);
    assert_eq!(scan(lost), Err(ScanError::NoTableMap(3)));
    let mut internal = table_map(1, "mysql", "user", &[3], &[]);
    internal.extend(rows(1, EventType::WriteRowsV1, 1, &[vec![0, 1, 0, 0, 0]]));
    assert!(scan(internal).expect("readable").rows.rows.is_empty());
}

proptest! {
    #[test]
    fn no_events_make_the_scan_panic(
        at in any::<prop::sample::Index>(), byte: u8, cut in any::<prop::sample::Index>(), kind in 0..4_usize,
    ) {
        let said = mark(vec![], vec![Eviction { key: key(5), version: UNSTAMPED, events: shop() }]);
        let kinds = [EventType::WriteRowsV1, EventType::UpdateRowsV1, EventType::DeleteRowsV1, EventType::WriteRowsV2];
        let changes = rows(9, kinds[kind], 2, &[image(1, Some("a")), image(2, None)]);
        let mut events = [mark_events(&said), shop(), changes].concat();
        let at = at.index(events.len());
        events[at] = byte;
        let _ = scan(events.clone());
        events.truncate(cut.index(events.len()));
        let _ = scan(events);
    }
}
