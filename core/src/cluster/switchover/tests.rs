//! Tests how an instance's fence responds to restarts and other events at its server. `model` tests whole
//! switchovers.

mod model;

use super::order::{ServerAction, SwitchoverOrder, SwitchoverRefusal, decide};
use super::record::{
    FenceState, InstanceWrites, ReadOnlyMode, ServerRun, SwitchoverId, SwitchoverRecord, WriteAccess,
};

fn writable() -> InstanceWrites {
    InstanceWrites {
        record: SwitchoverRecord::default(),
        server: ServerRun { server_id: 1, started_s: 100 },
        read_only: ReadOnlyMode::Off,
        binlog_end: (1, 4),
    }
}

fn act(state: &mut InstanceWrites, action: ServerAction) {
    assert_ne!(state.access(), WriteAccess::ReadOnly, "{action:?} at {state:?}");
    match action {
        ServerAction::Store(record) => {
            state.record = SwitchoverRecord::decode(&record.encode()).expect("its own format");
        }
        ServerAction::SetReadOnly(true) => state.read_only = ReadOnlyMode::On,
        ServerAction::SetReadOnly(false) => state.read_only = ReadOnlyMode::Off,
    }
}

fn carry_out(state: &mut InstanceWrites, order: &SwitchoverOrder) -> Result<(), SwitchoverRefusal> {
    for _ in 0..8 {
        let Some(action) = decide(state, order)? else { return Ok(()) };
        act(state, action);
    }
    panic!("{order:?} does not end at {state:?}");
}

fn close(id: u64) -> SwitchoverOrder {
    SwitchoverOrder::Close { id: SwitchoverId(id), to: "bj.main".to_owned(), force: false }
}

fn fenced() -> InstanceWrites {
    let mut state = writable();
    carry_out(&mut state, &close(5)).expect("nothing is in the way");
    assert!(state.standing_fence().is_some(), "{state:?}");
    state
}

fn maintained(mut state: InstanceWrites) -> InstanceWrites {
    carry_out(&mut state, &SwitchoverOrder::Maintain).expect("it is never refused");
    state
}

#[test]
fn a_fence_explains_read_only_neither_after_a_restart_nor_at_a_replica() {
    for server in [ServerRun { server_id: 1, started_s: 200 }, ServerRun { server_id: 2, started_s: 100 }] {
        let other = maintained(InstanceWrites { server, ..fenced() });
        assert_eq!(other.access(), WriteAccess::ReadOnly);
        let promoted = maintained(InstanceWrites { read_only: ReadOnlyMode::Off, ..other });
        assert_eq!(promoted.standing_fence().map(|fence| fence.serial), Some(2), "it is fenced again");
    }
    let strict = InstanceWrites { read_only: ReadOnlyMode::Strict, ..fenced() };
    assert_eq!(maintained(strict).access(), WriteAccess::ReadOnly);
}

#[test]
fn read_only_belongs_to_the_dba_who_has_turned_it_off_and_on_again() {
    let mut opened = maintained(InstanceWrites { read_only: ReadOnlyMode::Off, ..fenced() });
    assert_eq!(opened.record.fence.as_ref().map(|fence| fence.state), Some(FenceState::Lifted));
    assert_eq!(carry_out(&mut opened, &close(5)), Err(SwitchoverRefusal::Lifted));
    let mut demoted = maintained(InstanceWrites { read_only: ReadOnlyMode::On, ..opened.clone() });
    assert_eq!(demoted.access(), WriteAccess::ReadOnly);
    assert_eq!(carry_out(&mut demoted, &close(6)), Err(SwitchoverRefusal::ReadOnly));
    assert_eq!(carry_out(&mut opened, &close(6)), Ok(()));
}

#[test]
fn a_released_server_is_not_written_until_it_was_writable_again() {
    let mut state = fenced();
    carry_out(&mut state, &SwitchoverOrder::Release).expect("it is fenced");
    assert_eq!(maintained(state.clone()).access(), WriteAccess::ReadOnly);
    state.read_only = ReadOnlyMode::Off;
    assert_eq!(maintained(state).access(), WriteAccess::Fenced);
}

#[test]
fn an_order_to_close_that_arrives_after_the_abort_is_refused() {
    for mut state in [writable(), fenced()] {
        let reopen = SwitchoverOrder::Reopen { id: SwitchoverId(5), to: "bj.main".to_owned() };
        carry_out(&mut state, &reopen).expect("it can be written");
        assert_eq!(carry_out(&mut state, &close(5)), Err(SwitchoverRefusal::Superseded));
        assert_eq!(state.access(), WriteAccess::Open);
    }
}

#[test]
fn a_record_of_a_later_release_is_not_read() {
    let text = SwitchoverRecord::default().encode();
    assert!(text.starts_with(r#"{"version":1,"#), "{text}");
    assert_eq!(SwitchoverRecord::decode(&text.replacen('1', "2", 1)), None);
}
