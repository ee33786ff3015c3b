//! Values near the size of a packet. A direction may stop for them if it names a size that ends the stop; none may be lost.

use mysql_async::Conn;

use super::{Bench, Run, must};
use crate::differential::case::schema::VAST;
use crate::differential::case::{Side, Victim};
use crate::differential::report::Difference;
use crate::servers::Server;

pub(super) const SET_PACKET: &str = "SET GLOBAL max_allowed_packet = ";
/// The least that a node takes.
const TIGHT_BYTES: u64 = 4 << 20;

/// A session in which MariaDB lists any event. The update of a conflict's record has all its rows twice, in hexadecimal.
pub(super) async fn roomy_session(server: &Server) -> Conn {
    server.execute(&format!("{SET_PACKET}1 << 30")).await;
    let conn = server.conn().await;
    server.execute(&format!("{SET_PACKET}DEFAULT")).await;
    conn
}

impl Bench {
    /// A session keeps the size that it began with: the nodes' begin anew, and the bench's own stay as they are.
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

    /// Sets the size that a stop at this site or instance names; whether it was less.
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

    /// A server gives NULL for what no packet holds, and sides that all wrote that are equal.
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
