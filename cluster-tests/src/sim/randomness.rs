//! Makes all randomness of a simulation run come from its seed, including what libraries request from the
//! operating system.
//!
//! Hash maps, `tokio::select!` and random backoffs are seeded by `getrandom`. This file overrides the C
//! library's function, so that on the thread of a run the bytes come from the seed.

use std::cell::RefCell;
use std::ffi::c_long;
use std::panic::resume_unwind;
use std::sync::OnceLock;
use std::thread;

use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};

thread_local! {
    static CHANCE: RefCell<Option<StdRng>> = const { RefCell::new(None) };
}

/// Runs the closure on its own thread, whose randomness comes from the seed. Some libraries also keep
/// process-wide counters, so only the first run of a process is reproducible.
pub fn with_seed<T: Send + 'static>(seed: u64, run: impl FnOnce() -> T + Send + 'static) -> T {
    let seeded = move || {
        CHANCE.set(Some(StdRng::seed_from_u64(seed)));
        run()
    };
    thread::spawn(seeded).join().unwrap_or_else(|panic| resume_unwind(panic))
}

/// Fills the buffer from the seed. Returns false if this thread belongs to no run.
fn draw(buffer: *mut u8, length: usize) -> bool {
    let drawn = CHANCE.try_with(|chance| {
        let mut chance = chance.try_borrow_mut().ok()?;
        let chance = chance.as_mut()?;
        if length > 0 {
            // SAFETY: the caller of `getrandom` provides a writable buffer of this length.
            let bytes = unsafe { std::slice::from_raw_parts_mut(buffer, length) };
            chance.fill_bytes(bytes);
        }
        Some(())
    });
    matches!(drawn, Ok(Some(())))
}

type Syscall = unsafe extern "C" fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long;

/// The C library's own `syscall`.
fn real_syscall() -> Syscall {
    static REAL: OnceLock<Syscall> = OnceLock::new();
    *REAL.get_or_init(|| {
        // SAFETY: the name ends with a zero.
        let real = unsafe { libc::dlsym(libc::RTLD_NEXT, c"syscall".as_ptr()) };
        assert!(!real.is_null(), "every C library has it");
        // SAFETY: it takes up to seven whole numbers, in the same registers as a function that always does.
        unsafe { std::mem::transmute::<*mut libc::c_void, Syscall>(real) }
    })
}

/// Stands for the C library's function, whose manual page says what it does.
///
/// # Safety
/// `buffer` has `length` bytes that may be written.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: u32) -> isize {
    if draw(buffer, length) {
        return length.cast_signed();
    }
    let (buffer, length) = (buffer.expose_provenance() as c_long, length as c_long);
    // SAFETY: the kernel's own function takes the same arguments.
    unsafe { real_syscall()(libc::SYS_getrandom, buffer, length, flags.into(), 0, 0, 0) as isize }
}

/// Stands for the C library's function, by which older libraries ask for chance.
///
/// # Safety
/// As the system call.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn syscall(
    number: c_long,
    a: c_long,
    b: c_long,
    c: c_long,
    d: c_long,
    e: c_long,
    f: c_long,
) -> c_long {
    if number == libc::SYS_getrandom && draw(std::ptr::with_exposed_provenance_mut(a as usize), b as usize) {
        return b;
    }
    // SAFETY: all is passed on as it came.
    unsafe { real_syscall()(number, a, b, c, d, e, f) }
}
