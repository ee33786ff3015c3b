//! Tests the event buffer on a full copy-on-write file system, where preallocating a file does not guarantee
//! that writes succeed.

use std::io::{ErrorKind, Write};
use std::process::Command;

use super::*;

/// Set in the child: where the disk is mounted.
const CHILD: &str = "WEFT_TEST_FILL_DISK_AT";
const TEST: &str = "buffer::tests::full::a_full_disk_that_copies_on_write_is_an_error_and_no_end";
const DISK_BYTES: u64 = 128 << 20;
const MOUNT: &str = r#"mount -o loop "$1" "$2" && exec "$3" "$4" --exact --nocapture"#;

#[test]
fn a_full_disk_that_copies_on_write_is_an_error_and_no_end() {
    if let Some(disk) = std::env::var_os(CHILD) {
        return append_to_full_disk(Path::new(&disk));
    }
    let directory = tempfile::tempdir().unwrap();
    let (image, disk) = (directory.path().join("image"), directory.path().join("disk"));
    fs::create_dir(&disk).unwrap();
    fs::File::create(&image).unwrap().set_len(DISK_BYTES).unwrap();
    let made = Command::new("mkfs.btrfs").arg(&image).output().map(|made| made.status);
    let mounts = Command::new("unshare").args(["--mount", "true"]).output().map(|mounts| mounts.status);
    if ![made, mounts].into_iter().all(|done| done.is_ok_and(|status| status.success())) {
        let required = std::env::var("CI").is_ok_and(|ci| ci == "true");
        assert!(!required, "mounting such a disk needs root, and btrfs-progs");
        return eprintln!("skipped: {TEST}: mounting such a disk needs root, and btrfs-progs");
    }
    let child = Command::new("unshare")
        .args(["--mount", "sh", "-ec", MOUNT, "sh"])
        .args([&image, &disk])
        .arg(std::env::current_exe().unwrap())
        .arg(TEST)
        .env(CHILD, &disk)
        .output()
        .unwrap();
    assert!(child.status.success(), "{}: {}", child.status, String::from_utf8_lossy(&child.stderr));
}

fn append_to_full_disk(disk: &Path) {
    let directory = disk.join("buffer");
    let options = || options(64 << 20, 32 << 20);
    let (buffer, _) = open(&directory, options());
    buffer.begin(scn(0)).unwrap();
    let mut appended = 0;
    let mut append = |times: u64| {
        (0..times).try_for_each(|_| buffer.append(&sized(appended + 1, 1000)).map(|()| appended += 1))
    };
    append(100).unwrap();
    // Data that is already on disk is rewritten together with what follows it.
    buffer.sync().unwrap();
    let filler = disk.join("filler");
    fill(&filler);
    let full = append(20_000).expect_err("it copies, and there is no room");
    assert!(matches!(&full, BufferError::Write { cause, .. } if cause.contains("free space")), "{full}");
    let shown = buffer.newest();
    assert_eq!(buffer.publish(), Err(full), "frames that were taken wait");
    fs::remove_file(filler).unwrap();
    assert_eq!(buffer.publish(), Ok(()));
    assert!(buffer.newest() > shown);
    append(100).unwrap();
    assert!(appended >= 200);
    let read = read_after(&buffer, scn(0)).unwrap();
    assert_eq!(read, (1..=appended).map(|pos| sized(pos, 1000)).collect::<Vec<_>>());
    drop(buffer);
    let (buffer, report) = open(&directory, options());
    assert_eq!((report.newest, report.cut_bytes), (Some(scn(appended)), 0));
    assert_eq!(read_after(&buffer, scn(0)), Ok(read));
}

fn fill(path: &Path) {
    let mut file = fs::File::create(path).unwrap();
    for bytes in [1 << 20, 1 << 12] {
        let full = loop {
            if let Err(error) = file.write_all(&vec![7; bytes]).and_then(|()| file.sync_data()) {
                break error;
            }
        };
        assert_eq!(full.kind(), ErrorKind::StorageFull, "{full}");
    }
}
