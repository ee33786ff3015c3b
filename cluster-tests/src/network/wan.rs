//! Emulates the wide-area link between the sites of a test network. Every packet passes through a TUN device
//! in this process, which delays or drops it. Many kernels lack netem, which would do the same.

use std::fs::File;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rustix::ioctl::{Opcode, Setter, ioctl, opcode};

/// Longest packet.
const BYTES_MAX: usize = 65_536;
/// Gives an open `/dev/net/tun` its device. Source: `linux/if_tun.h`, as the flags below.
const TUNSETIFF: Opcode = opcode::write::<i32>(b'T', 202);
/// IP packets, and nothing before them.
const TUN_WITHOUT_HEADER: i16 = 0x0001 | 0x1000;
/// The minimum delay. Packets that arrive within it are forwarded together, because waking for each one would
/// cost more CPU time than what is being measured.
const DELAY_MIN: Duration = Duration::from_micros(200);

/// Beginning of the kernel's `struct ifreq`, and its size.
#[repr(C)]
struct DeviceRequest {
    name: [u8; 16],
    flags: i16,
    rest: [u8; 22],
}

/// What lies between the sites.
pub struct WanLink {
    quality: Arc<Quality>,
}

#[derive(Default)]
struct Quality {
    delay_us: AtomicU64,
    lost_per_mille: AtomicU64,
}

impl WanLink {
    /// Opens the device `wan` in the network of this thread; it goes with the process.
    pub(super) fn open() -> io::Result<WanLink> {
        let device = File::options().read(true).write(true).open("/dev/net/tun")?;
        let mut name = [0; 16];
        name[..3].copy_from_slice(b"wan");
        let request = DeviceRequest { name, flags: TUN_WITHOUT_HEADER, rest: [0; 22] };
        // SAFETY: TUNSETIFF reads and writes a `struct ifreq`, whose layout and size this is.
        unsafe { ioctl(&device, Setter::<TUNSETIFF, DeviceRequest>::new(request))? };
        let (device, quality) = (Arc::new(device), Arc::new(Quality::default()));
        let (packets, under_way) = channel();
        let (input, shared) = (device.clone(), quality.clone());
        thread::spawn(move || take(&input, &shared, &packets));
        thread::spawn(move || deliver(&device, &under_way));
        Ok(WanLink { quality })
    }

    /// How long a packet takes from site to site, and how many of a thousand are lost. Holds for packets that are
    /// sent from now on.
    pub fn set(&self, delay: Duration, lost_per_mille: u64) {
        let delay_us = u64::try_from(delay.as_micros()).expect("less than an age");
        self.quality.delay_us.store(delay_us, Ordering::Relaxed);
        self.quality.lost_per_mille.store(lost_per_mille, Ordering::Relaxed);
    }
}

/// A packet, and when it is due.
type Packet = (Instant, Vec<u8>);

fn take(mut device: &File, quality: &Quality, packets: &Sender<Packet>) {
    let mut random = StdRng::seed_from_u64(7);
    let mut bytes = vec![0; BYTES_MAX];
    while let Ok(length) = device.read(&mut bytes) {
        if random.random_range(0..1000) < quality.lost_per_mille.load(Ordering::Relaxed) {
            continue;
        }
        let delay = Duration::from_micros(quality.delay_us.load(Ordering::Relaxed));
        let due = Instant::now() + delay.max(DELAY_MIN);
        if packets.send((due, bytes[..length].to_vec())).is_err() {
            return;
        }
    }
}

fn deliver(mut device: &File, under_way: &Receiver<Packet>) {
    for (due, packet) in under_way {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        // What the kernel does not take is lost, as on any line.
        let _ = device.write(&packet);
    }
}
