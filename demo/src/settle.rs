//! Waits until both directions of the demo have applied everything in the servers' binlogs, so that the sites
//! can be compared.

use std::time::{Duration, Instant};

use weft_actors::status::ChannelState;

use super::error::DemoError;
use super::servers::DemoServer;
use super::sites::{DIRECTIONS, SITES, channel_of, source_of};
use super::{DemoProcesses, compare};
use weft_mysql::checked_query::CheckedQuery;

/// Applying a change may lead to further ones, such as evictions, cascades and rows that the other site asks for. The other
/// site must then apply those. The last of so many rounds finds nothing new, unless an orphan is still waiting for its order.
const ROUNDS: usize = 6;
const PAUSE: Duration = Duration::from_millis(25);

/// A binlog file name and position. These sort in binlog order, because the file numbers are zero-padded.
type FilePosition = (String, u64);

/// Waits up to `patience` until both directions have applied everything in the servers' binlogs.
///
/// `Ok(Err(…))` says what was still missing when the time was up.
pub async fn settle(
    processes: &mut DemoProcesses,
    patience: Duration,
) -> Result<Result<(), String>, DemoError> {
    let began = Instant::now();
    for round in 1.. {
        let mut places = Vec::new();
        for (site, server) in processes.servers.iter().enumerate() {
            places.push(place(site, server).await?);
        }
        for direction in DIRECTIONS {
            loop {
                let Err(missing) = is_applied(processes, direction, &places[direction.0]).await else {
                    break;
                };
                processes.check_alive()?;
                if began.elapsed() > patience {
                    return Ok(Err(missing));
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
        if round < ROUNDS {
            continue;
        }
        match orphans(processes).await? {
            0 => break,
            left if began.elapsed() > patience => {
                return Ok(Err(format!("{left} order lines have no order")));
            }
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
    Ok(Ok(()))
}

/// Counts the orphaned order lines at both sites.
async fn orphans(processes: &DemoProcesses) -> Result<u64, DemoError> {
    let mut count = 0;
    for (site, server) in processes.servers.iter().enumerate() {
        count += compare::order_lines(site, server).await?.orphans;
    }
    Ok(count)
}

/// Returns the server's current binlog position.
async fn place(site: usize, server: &DemoServer) -> Result<FilePosition, DemoError> {
    let failed = |cause| DemoError::Query { site: SITES[site], doing: "reading its binlog position", cause };
    let mut conn = server.conn().await?;
    let row: Option<(String, u64, String, String)> =
        conn.query_first("SHOW MASTER STATUS").await.map_err(failed)?;
    conn.disconnect().await.map_err(failed)?;
    let (file, position, _, _) = row.expect("the demo starts its servers with a binlog");
    Ok((file, position))
}

/// Whether the direction has applied everything before `place`; if not, what is missing.
async fn is_applied(
    processes: &DemoProcesses,
    direction: (usize, usize),
    place: &FilePosition,
) -> Result<(), String> {
    let (from, to) = direction;
    let unreachable = |error: reqwest::Error| format!("a node does not respond: {error}");
    let report = processes.nodes[from].admin().status().await.map_err(unreachable)?;
    let source = source_of(&report, from).ok_or("the node's status does not list the source instance")?;
    let captured = source.file.as_deref().and_then(parse_place);
    if captured.as_ref().is_none_or(|captured| captured < place) {
        let at = source.file.as_deref().unwrap_or("nothing");
        return Err(format!(
            "site {} has written its binlog up to {}:{}, but Weft has captured only up to {at}",
            SITES[from], place.0, place.1
        ));
    }
    // The status is read again, because the SCN in one report may be older than its binlog position.
    let report = processes.nodes[from].admin().status().await.map_err(unreachable)?;
    let newest = source_of(&report, from).and_then(|source| source.scn.clone());
    let report = processes.nodes[to].admin().status().await.map_err(unreachable)?;
    let channel = channel_of(&report, direction).ok_or("the node's status does not list the channel")?;
    if channel.state == ChannelState::Running && channel.watermark >= newest {
        return Ok(());
    }
    Err(format!(
        "the direction from {} to {} is {}{}, and has applied up to SCN {} of {}",
        SITES[from],
        SITES[to],
        channel.state.as_str(),
        channel.reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default(),
        channel.watermark.as_deref().unwrap_or("nothing"),
        newest.as_deref().unwrap_or("nothing")
    ))
}

fn parse_place(text: &str) -> Option<FilePosition> {
    let (file, position) = text.rsplit_once(':')?;
    Some((file.to_owned(), position.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_sort_as_the_history_does() {
        let place = |text: &str| parse_place(text).expect("a place");
        assert!(place("binlog.000001:99999") < place("binlog.000002:4"));
        assert!(place("binlog.000002:999") < place("binlog.000002:1000"));
        assert_eq!(parse_place("binlog.000002"), None);
    }
}
