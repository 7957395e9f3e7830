#!/bin/sh
# rustix: ThreadSanitizer reports a data race between threads that never share memory, if they map it with rustix.
#
# On Linux, rustix makes system calls directly instead of calling libc. ThreadSanitizer only intercepts libc, so it does
# not learn that a mapping has ended. When the kernel gives the same address to another thread, the first write to the
# new mapping appears to race with the last write to the old one. Aligned buffers for direct I/O are a typical victim.
# The same program is clean with the `use-libc` feature of rustix.
#
# Observed with rustix 1.1.6 and Rust 1.95 on x86_64:
#
#     direct system calls: data race; through libc: clean
#
# Requires Linux and cargo. Exits with status 1 if the behavior has changed.
set -eu

directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
mkdir src

cat >Cargo.toml <<'END'
[package]
name = "remap"
version = "0.0.0"
edition = "2021"

[dependencies]
rustix = { version = "=1.1.6", features = ["mm"] }
END

cat >src/main.rs <<'END'
use rustix::mm::{mmap_anonymous, munmap, MapFlags, ProtFlags};
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

// Relaxed operations order the threads in time without synchronizing them, like unrelated threads in a real program.
static STEP: AtomicU8 = AtomicU8::new(0);

fn wait_for(step: u8) {
    while STEP.load(Relaxed) < step {
        std::thread::yield_now();
    }
}

fn use_private_memory() {
    const BYTES: usize = 2 << 20;
    unsafe {
        let protection = ProtFlags::READ | ProtFlags::WRITE;
        let memory = mmap_anonymous(std::ptr::null_mut(), BYTES, protection, MapFlags::PRIVATE).unwrap();
        memory.cast::<u64>().write(1);
        munmap(memory, BYTES).unwrap();
    }
    STEP.fetch_add(1, Relaxed);
}

fn main() {
    std::thread::spawn(|| {
        use_private_memory();
        loop {
            std::thread::park();
        }
    });
    wait_for(1);
    use_private_memory();
}
END

export RUSTC_BOOTSTRAP=1 RUSTFLAGS="-Zsanitizer=thread -Cunsafe-allow-abi-mismatch=sanitizer"
target=$(rustc --print host-tuple)

outcome() {
    cargo build --quiet --target "$target" --target-dir target "$@"
    if "target/$target/debug/remap" 2>report; then
        echo clean
    elif grep -q "SUMMARY: ThreadSanitizer: data race.* in .*\(write\|use_private_memory\)" report; then
        echo "data race"
    else
        cat report
    fi
}

seen="direct system calls: $(outcome); through libc: $(outcome --features rustix/use-libc)"
echo "$seen"
[ "$seen" = "direct system calls: data race; through libc: clean" ]
