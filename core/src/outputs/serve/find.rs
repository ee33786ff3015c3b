//! Finds the file and position in the archive at which a client's binlog dump starts, from the file name or
//! the GTIDs that the client sent.

use super::options::{ClientGtids, DumpError, DumpOptions, MariaDbState};
use super::primary::PrimaryGtids;
use crate::capture::binlog::resume::split_log_name;
use crate::capture::binlog::start_position::FIRST_EVENT;
use crate::common::gtid::{Gtid, GtidSet, MariaDbGtid};
use crate::outputs::archive::file::ArchiveFile;
use crate::outputs::archive::listing::Listing;

/// Why a dump cannot start now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotFound {
    /// The client has transactions that this node has not archived yet.
    Ahead,
    /// The client may be ahead, or may have diverged. This error is reported if the situation persists.
    Doubtful(DumpError),
    Never(DumpError),
}

impl From<DumpError> for NotFound {
    fn from(error: DumpError) -> NotFound {
        NotFound::Never(error)
    }
}

impl Listing {
    /// Returns the file and position at which the dump starts.
    ///
    /// # Errors
    /// See [`NotFound`].
    pub fn find(&self, terms: &DumpOptions) -> Result<(&ArchiveFile, u64), NotFound> {
        let newest = self.newest().ok_or(NotFound::Ahead)?;
        let primary = terms.primary.clone().unwrap_or_default();
        let file = match &terms.gtids {
            ClientGtids::MySql(set) if !set.is_empty() && !newest.server.has_gtids() => {
                Err(DumpError::Anonymous)?
            }
            _ if !terms.file.is_empty() => return self.named(&terms.file, terms.position),
            ClientGtids::None => return self.named(&self.oldest().name(), terms.position),
            ClientGtids::MySql(set) => self.start_after_set(set, newest, &primary)?,
            ClientGtids::MariaDb(state) => self.start_after_state(state, &primary)?,
        };
        Ok((file, file.start))
    }

    /// Returns the oldest file of the history. The archive must not be empty.
    fn oldest(&self) -> &ArchiveFile {
        self.history().last().expect("the history has the newest file").0
    }

    /// Like [`Listing::find`], for a file name and position.
    ///
    /// # Errors
    /// See [`NotFound`].
    pub fn named(&self, name: &str, position: u64) -> Result<(&ArchiveFile, u64), NotFound> {
        let newest = self.newest().ok_or(NotFound::Ahead)?;
        let name = name.rsplit('/').next().unwrap_or(name);
        let number = split_log_name(name).filter(|(base, _)| *base == newest.base).map(|(_, number)| number);
        match self.history().find(|(file, _)| Some(file.number) == number) {
            Some((file, end)) if (FIRST_EVENT..=end).contains(&position) => Ok((file, position)),
            Some((file, end)) if position > end && file.number == newest.number => Err(NotFound::Ahead),
            Some((_, end)) => Err(DumpError::Impossible { file: name.to_owned(), end })?,
            None if number > Some(newest.number) => Err(NotFound::Ahead),
            None => Err(DumpError::NoSuchFile { first: self.oldest().name(), last: newest.name() })?,
        }
    }

    /// Finds the starting file for MySQL's GTID set. Like a server, it ignores GTIDs of other servers that
    /// the archive lacks.
    fn start_after_set(
        &self,
        set: &GtidSet,
        newest: &ArchiveFile,
        primary: &PrimaryGtids,
    ) -> Result<&ArchiveFile, NotFound> {
        let (mut beyond, unlogged) = (set.clone(), primary.lacked_by(self));
        beyond.subtract(self.gtids.position().set());
        beyond.subtract(&unlogged);
        if beyond.sources().any(|(source, _)| source.uuid.to_string() == newest.server.server_uuid)
            || !unlogged.is_empty() && !primary.is_reached_by(self)
        {
            return Err(NotFound::Ahead);
        }
        let mut files = self.history().map(|(file, _)| file).filter(|_| set.contains(&unlogged));
        files.find(|file| set.contains(file.before.position().set())).ok_or_else(|| {
            let mut missing = self.purged(Some(primary)).unwrap_or_default();
            missing.subtract(set);
            DumpError::PurgedSet { missing: missing.to_string() }.into()
        })
    }

    /// Finds the starting file for MariaDB's GTID state. A domain that the client does not name is sent from
    /// its beginning.
    fn start_after_state(
        &self,
        state: &MariaDbState,
        primary: &PrimaryGtids,
    ) -> Result<&ArchiveFile, NotFound> {
        let client = state.position.domains();
        let is_lacked = |gtid: &MariaDbGtid| !self.gtids.has(&Gtid::MariaDb(*gtid));
        let goes_by_sequence =
            |gtid: &MariaDbGtid| state.ignores_duplicates || is_lacked(gtid) && primary.applied_last(gtid);
        for gtid in client.values().filter(|gtid| is_lacked(gtid) && !primary.applied_last(gtid)) {
            match self.gtids.position().domains().get(&gtid.domain) {
                // The client may have received more by another replication path.
                Some(newest) if newest.sequence < gtid.sequence && state.ignores_duplicates => {}
                Some(_) if state.is_past_its_end(gtid, &self.gtids) => {}
                Some(newest) if newest.sequence < gtid.sequence => return Err(NotFound::Ahead),
                Some(_) => return Err(NotFound::Doubtful(DumpError::Diverged(gtid.to_string()))),
                None => {}
            }
        }
        let has_all_before = |file: &&ArchiveFile| {
            let is_passed = |last: &MariaDbGtid| match client.get(&last.domain) {
                Some(gtid) if goes_by_sequence(gtid) => gtid.sequence >= last.sequence,
                Some(gtid) => gtid == last || !file.before.has(&Gtid::MariaDb(*gtid)),
                None => false,
            };
            file.before.position().domains().values().all(is_passed)
        };
        let purged = || DumpError::PurgedState { begins: self.oldest().before.position().to_string() }.into();
        self.history().map(|(file, _)| file).find(has_all_before).ok_or_else(purged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::archive::testing::{at, listing};

    /// Two files, and one of a promoted replica that lacked the end of the second.
    fn archive(before: [&str; 3], end: &str) -> Listing {
        let mut all =
            listing(&[(1, None, 900), (2, Some(at(1, 900)), 800), (1_000_005, Some(at(2, 500)), 600)]);
        for (listed, before) in all.files.iter_mut().zip(before) {
            listed.file.before = before.parse().expect("a state");
            (listed.file.server.gtid_mode, listed.file.server.server_uuid) = ("ON".into(), NEW.into());
        }
        all.files[2].file.start = 300;
        Listing { gtids: end.parse().expect("a state"), ..all }
    }

    fn found(all: &Listing, file: &str, position: u64, gtids: ClientGtids) -> String {
        outcome(all, &DumpOptions::all(file.into(), position, gtids))
    }

    fn found_beside(all: &Listing, primary: &str, gtids: ClientGtids) -> String {
        let primary = Some(PrimaryGtids::parse(primary).expect("an answer"));
        outcome(all, &DumpOptions { primary, ..DumpOptions::all(String::new(), 4, gtids) })
    }

    fn outcome(all: &Listing, terms: &DumpOptions) -> String {
        match all.find(terms) {
            Ok((file, position)) => format!("{}:{position}", file.name()),
            Err(NotFound::Never(error)) => {
                format!("{error:?}").chars().take_while(char::is_ascii_alphabetic).collect()
            }
            Err(NotFound::Ahead) => "ahead".into(),
            Err(NotFound::Doubtful(_)) => "doubtful".into(),
        }
    }

    #[test]
    fn a_position_is_found_awaited_or_refused() {
        let all = archive([""; 3], "");
        let cases = [
            ("", 4, "binlog.000001:4"),
            ("./binlog.000002", 500, "binlog.000002:500"),
            ("binlog.000002", 501, "Impossible"),
            ("binlog.000002", 3, "Impossible"),
            ("binlog.000003", 4, "NoSuchFile"),
            ("other.000002", 4, "NoSuchFile"),
            ("binlog.1000005", 601, "ahead"),
            ("binlog.2000001", 4, "ahead"),
        ];
        for (file, position, expected) in cases {
            assert_eq!(found(&all, file, position, ClientGtids::None), expected, "{file}:{position}");
        }
        assert_eq!(found(&Listing::default(), "", 4, ClientGtids::None), "ahead");
    }

    #[test]
    fn a_state_of_mariadb_goes_by_domains_and_servers() {
        let all = archive(["0-1-10", "0-1-20,7-1-3", "0-1-25,7-1-3"], "0-1-25,0-2-30,7-1-3");
        let cases = [
            ("0-1-9", "PurgedState"),
            ("", "PurgedState"),
            ("0-1-10", "binlog.000001:4"),
            ("0-2-28", "binlog.000001:4"),
            ("0-1-20,7-1-2", "binlog.000001:4"),
            ("0-1-22,7-1-3,9-9-9", "binlog.000002:4"),
            ("0-1-25,7-1-3", "binlog.1000005:300"),
            ("0-2-28,7-1-3", "binlog.1000005:300"),
            ("0-1-27,7-1-3", "doubtful"),
            ("0-2-31,7-1-3", "ahead"),
        ];
        for (text, expected) in cases {
            let state =
                MariaDbState { position: text.parse().expect("a position"), ..MariaDbState::default() };
            assert_eq!(found(&all, "", 4, ClientGtids::MariaDb(state)), expected, "{text}");
        }
    }

    #[test]
    fn what_mariadb_applied_last_is_a_place_though_no_file_has_it() {
        let all = archive(["0-1-10", "0-1-20", "0-1-25"], "0-1-30");
        let cases = [
            ("0-5-9", "0-5-9", "PurgedState"),
            ("0-5-22", "0-5-22", "binlog.000002:4"),
            ("0-5-40", "0-5-40", "binlog.1000005:300"),
            ("0-5-21", "0-5-22", "doubtful"),
            ("0-5-39", "0-5-40", "ahead"),
        ];
        for (client, applied, expected) in cases {
            let state =
                MariaDbState { position: client.parse().expect("a position"), ..MariaDbState::default() };
            assert_eq!(found_beside(&all, applied, ClientGtids::MariaDb(state)), expected, "{client}");
        }
    }

    const OLD: &str = "00000000-0000-0000-0000-000000000001";
    const NEW: &str = "00000000-0000-0000-0000-000000000002";

    #[test]
    fn a_set_of_mysql_begins_in_the_newest_file_before_which_it_lacks_nothing() {
        let set = |text: &str| text.replace("old", OLD).replace("new", NEW);
        let all = archive([&set("old:1-10"), &set("old:1-20"), &set("old:1-25")], &set("old:1-25,new:1-5"));
        let cases = [
            ("old:1-9", "PurgedSet"),
            ("old:1-14:16-25", "binlog.000001:4"),
            ("old:1-24", "binlog.000002:4"),
            ("old:1-27,new:1-5", "binlog.1000005:300"),
            ("old:1-25,new:1-6", "ahead"),
        ];
        for (text, expected) in cases {
            assert_eq!(
                found(&all, "", 4, ClientGtids::MySql(set(text).parse().expect("a set"))),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn what_mysql_was_told_to_have_is_not_awaited_and_no_client_may_lack_it() {
        let set = |text: &str| text.replace("old", OLD).replace("new", NEW);
        let all = archive([&set("old:1-10"), &set("old:1-20"), &set("old:1-25")], &set("old:1-25,new:1-5"));
        let (told, purged) = ("old:1-22,new:6-9/old:1-25,new:1-9", "old:1-25,new:1-9/old:1-25,new:1-12");
        let cases = [
            (told, "old:1-25,new:1-9", "binlog.1000005:300"),
            (told, "old:1-15,new:6-9", "binlog.000001:4"),
            (told, "old:1-25,new:1-8", "PurgedSet"),
            (told, "old:1-25,new:1-10", "ahead"),
            // Another node may have archived them before they were purged.
            (purged, "old:1-25,new:1-5", "ahead"),
            (purged, "old:1-25,new:1-9", "ahead"),
        ];
        for (primary, client, expected) in cases {
            let gtids = ClientGtids::MySql(set(client).parse().expect("a set"));
            assert_eq!(found_beside(&all, &set(primary), gtids), expected, "{client} at {primary}");
        }
    }
}
