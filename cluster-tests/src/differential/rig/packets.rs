//! Supports the cases with values near `max_allowed_packet`. A direction may stop at such a value if it names
//! a size that resolves the stop, but no value may be lost.

use mysql_async::Conn;

use super::{Run, TestRig, must};
use crate::differential::case::schema::VAST;
use crate::differential::case::{Side, Victim};
use crate::differential::report::Difference;
use crate::servers::Server;

pub(super) const SET_PACKET: &str = "SET GLOBAL max_allowed_packet = ";
/// The smallest `max_allowed_packet` that a node accepts.
const TIGHT_BYTES: u64 = 4 << 20;

/// A session in which MariaDB lists any event. The update of a conflict's record has all its rows twice, in hexadecimal.
pub(super) async fn roomy_session(server: &Server) -> Conn {
    server.execute(&format!("{SET_PACKET}1 << 30")).await;
    let conn = server.conn().await;
    server.execute(&format!("{SET_PACKET}DEFAULT")).await;
    conn
}

impl TestRig {
    /// A session keeps the size that it started with. The nodes' sessions therefore reconnect, and the test's
    /// own keep the large size.
    pub(super) async fn tighten_packets(&mut self) {
        for &side in self.sides() {
            must(&mut self.conns[side as usize], &format!("{SET_PACKET}{TIGHT_BYTES}")).await;
            self.kill(side, Victim::Sessions).await;
        }
    }

    pub(super) async fn loosen_packets(&mut self) {
        for server in &self.servers {
            server.execute(&format!("{SET_PACKET}DEFAULT")).await;
        }
    }

    /// Sets the size that a stop at this site or instance names, and returns whether it was smaller before.
    pub(super) async fn raise_packets(&self, instance: &str, reason: &str) -> bool {
        let named =
            reason.split_once(SET_PACKET).and_then(|(_, rest)| rest.split(' ').next()?.parse::<u64>().ok());
        let side = self.sides().iter().find(|side| instance.starts_with(side.name()));
        let Some((bytes, side)) = named.zip(side) else { return false };
        let server = &self.servers[*side as usize];
        let is_less = server.text(&format!("SELECT @@GLOBAL.max_allowed_packet < {bytes}")).await == ["1"];
        if is_less {
            server.execute(&format!("{SET_PACKET}{bytes}")).await;
        }
        is_less
    }

    /// A server returns NULL for a value that exceeds a packet. Sites that all stored that NULL would still
    /// be equal.
    pub(super) async fn vast_values_stayed(&mut self, run: &Run<'_>) -> Result<(), Difference> {
        let (table, last) = (&run.case.tables[0], run.case.phases.len() - 1);
        // One that is added later may have taken its name.
        let vast = table.columns.iter().find(|column| column.name == VAST);
        let vast = vast.filter(|column| column.in_phase(last, run.out) && !run.out.contains(&table.part));
        match vast.map(|column| column.name_in(last)) {
            Some(name) => self.none_emptied(Side::Sh, &run.names[0], name, &format!("{name} IS NULL")).await,
            None => Ok(()),
        }
    }
}
