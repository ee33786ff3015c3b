//! Runs sysbench on the same rows at both sites at once, and measures how much the continuous comparison
//! slows it down.

use std::process::Command;
use std::time::Duration;

use cluster_tests::nodes::{Deployment, run_program, wait_equal};
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Server, ServerOptions};

/// sysbench gives every row its id, although the column is AUTO_INCREMENT.
const CHANNEL: &str = "[channels.bench]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"sbtest.*\"]\n\
                       accept = [\"auto-increment\"]\n";
const TABLES: u32 = 4;
const ROWS: u32 = 1_000;

/// Seconds of load; `WEFT_LOAD_SECONDS` asks for more.
fn seconds() -> u64 {
    match std::env::var("WEFT_LOAD_SECONDS") {
        Ok(text) => text.parse().expect("WEFT_LOAD_SECONDS is a number"),
        Err(_) if is_quick_profile() => 6,
        Err(_) => 15,
    }
}

fn sysbench(script: &str, port: u16, rows: u32) -> Command {
    let mut command = Command::new("sysbench");
    command.args([script, "--db-driver=mysql", "--mysql-host=127.0.0.1", "--mysql-user=root"]);
    command.args([
        "--mysql-db=sbtest",
        "--rand-type=uniform",
        "--threads=2",
        "--mysql-ignore-errors=1062,1213,1020",
    ]);
    command.arg(format!("--mysql-port={port}")).arg(format!("--tables={TABLES}"));
    command.arg(format!("--table-size={rows}")).arg(format!("--time={}", seconds()));
    command
}

async fn run(port: u16, verb: &'static str, rows: u32) -> String {
    let output =
        tokio::task::spawn_blocking(move || sysbench("oltp_write_only", port, rows).arg(verb).output())
            .await
            .expect("running a program does not panic")
            .expect("sysbench is installed");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

#[tokio::test]
async fn sysbench_on_both_sides_at_once_ends_identical() {
    let (sh, bj) = tokio::join!(Server::start(ServerOptions::new(11)), Server::start(ServerOptions::new(12)));
    sh.execute("CREATE DATABASE sbtest").await;
    bj.execute("CREATE DATABASE sbtest").await;
    let mut deployment = Deployment::new(&["sh", "bj"], &[&sh, &bj], "", CHANNEL);
    // One side is filled by replication too.
    run(bj.port(), "prepare", 0).await;
    deployment.start_all().await;
    run(sh.port(), "prepare", ROWS).await;
    let names: Vec<String> = (1..=TABLES).map(|n| format!("sbtest.sbtest{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    wait_equal(&[&sh, &bj], &names).await;
    let (one, two) = tokio::join!(run(sh.port(), "run", ROWS), run(bj.port(), "run", ROWS));
    for text in [one, two] {
        let rates = text.lines().filter(|line| line.contains("transactions:") || line.contains("95th"));
        eprintln!("{}", rates.collect::<Vec<_>>().join("\n"));
    }
    let began = std::time::Instant::now();
    wait_equal(&[&sh, &bj], &names).await;
    eprintln!("equal {:?} after the load", began.elapsed().saturating_sub(Duration::from_millis(500)));
    for index in 0..2 {
        for channel in deployment.status(index).await.expect("it answers").channels {
            eprintln!("{channel:?}");
        }
    }
    let config = deployment.config();
    let (status, out, err) = run_program(&["verify", "--config", &config.display().to_string()]);
    assert_eq!(status, Some(0), "{out}{err}");
}

/// What sysbench commits in a turn, which a shared machine's pace drifts little in. Its transactions have one `UPDATE` of `k`
/// and one of `c` each, and replayed rows are no statements.
async fn transactions_a_second(server: &Server) -> f64 {
    let updates = async || server.query::<(String, u32)>("SHOW GLOBAL STATUS LIKE 'Com_update'").await[0].1;
    let (before, began) = (updates().await, std::time::Instant::now());
    tokio::time::sleep(Duration::from_secs(3)).await;
    f64::from(updates().await - before) / 2.0 / began.elapsed().as_secs_f64()
}

/// One run of reads and writes, in many short turns with and without.
#[tokio::test]
async fn comparing_all_the_time_costs_sysbench_at_the_target_less_than_a_twentieth() {
    const LARGE: u32 = 250_000;
    let (sh, bj) = tokio::join!(Server::start(ServerOptions::new(11)), Server::start(ServerOptions::new(12)));
    for server in [&sh, &bj] {
        server.execute("CREATE DATABASE sbtest").await;
    }
    run(bj.port(), "prepare", 0).await;
    let mut deployment = Deployment::new(&["sh", "bj"], &[&sh, &bj], "", CHANNEL);
    deployment.start_all().await;
    run(sh.port(), "prepare", LARGE).await;
    crate::pair::wait_rows(
        &bj,
        &format!("SELECT COUNT(*) FROM sbtest.sbtest{TABLES}"),
        &[&LARGE.to_string()],
    )
    .await;
    let (config, admin) = (deployment.config().display().to_string(), deployment.admin_url(0));
    let text = std::fs::read_to_string(&config).expect("it is there");
    let without = text.replace(CHANNEL, &format!("{CHANNEL}verify = 'off'\n"));
    let with = text.replace(CHANNEL, &format!("{CHANNEL}verify = {{ load = '3%', every = '6s' }}\n"));
    let mut load = tokio::process::Command::from(sysbench("oltp_read_write", bj.port(), LARGE));
    load.args(["--time=0", "run"]).stdout(std::process::Stdio::null());
    let _running = load.kill_on_drop(true).spawn().expect("sysbench is installed");
    let work = async |text: &str| {
        std::fs::write(&config, text).expect("it is written");
        let (status, out, err) = run_program(&["apply", "--config", &config, "--admin", &admin]);
        assert_eq!(status, Some(0), "{out}{err}");
        tokio::time::sleep(Duration::from_secs(1)).await;
        transactions_a_second(&bj).await
    };
    let mut ratios = Vec::new();
    work(&without).await;
    for turn in 0..41 {
        let (first, second) = if turn % 2 == 0 { (&with, &without) } else { (&without, &with) };
        let ratio = work(first).await / work(second).await;
        ratios.push(if turn % 2 == 0 { ratio } else { 1.0 / ratio });
    }
    ratios.sort_by(f64::total_cmp);
    let walked =
        "SELECT SUM(JSON_VALUE(body, '$.walk.rows') + JSON_VALUE(body, '$.last.rows')) FROM weft.verify";
    let walked: u32 = bj.text(walked).await[0].parse().expect("it was at work");
    eprintln!("transactions with it, to those without: {ratios:.3?}; {walked} rows compared");
    // Turns differ by a tenth. Where the median is 0.95, fewer than 14 of 41 are above it once in a hundred runs.
    assert!(walked >= LARGE / 2 && ratios[41 - 14] > 0.95);
}
