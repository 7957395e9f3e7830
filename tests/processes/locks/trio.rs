//! Three processes, and the lines that they print.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use raft_coordination::{Client, Settings};
use raft_engine::service::boot_time;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

/// The longest time that a test waits for anything.
pub(crate) const BOUND: Duration = Duration::from_secs(60);

pub(crate) struct Line {
    pub(crate) id: u64,
    /// The id of the process that printed it.
    pub(crate) process: u32,
    pub(crate) read_at: Duration,
    pub(crate) text: String,
}

pub(crate) struct Trio {
    children: [Option<Child>; 3],
    directory: tempfile::TempDir,
    first_port: u16,
    sender: Sender<Line>,
    pub(crate) lines: Receiver<Line>,
}

impl Trio {
    pub(crate) fn new() -> Self {
        static PORTS: AtomicU16 = AtomicU16::new(7000);
        let ((sender, lines), first_port) = (channel(), PORTS.fetch_add(20, Ordering::Relaxed));
        Self { children: Default::default(), directory: tempfile::tempdir().unwrap(), first_port, sender, lines }
    }

    /// Each test process has a loopback address of its own, so that no other one takes the port of a killed server.
    pub(crate) fn address(&self, id: u64) -> SocketAddr {
        let [_, a, b, c] = std::process::id().to_be_bytes();
        ([127, a + 100, b, c], self.first_port + id as u16).into()
    }

    pub(crate) fn start(&mut self, id: u64, command: &mut Command) {
        let mut child =
            command.current_dir(&self.directory).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (sender, process, output) = (self.sender.clone(), child.id(), BufReader::new(child.stdout.take().unwrap()));
        let line = move |text| Line { id, process, read_at: boot_time(), text };
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|text| sender.send(line(text))));
        self.children[id as usize - 1] = Some(child);
    }

    /// Starts `member.rs`, with a client channel.
    pub(crate) fn start_member(&mut self, id: u64, task: &str, settings: &[String]) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_locks-member"));
        let addresses = [1, 2, 3].map(|id| self.address(id).to_string()).join(",");
        let listen = format!("client_listen={}", self.address(id + 10));
        self.start(id, command.args([task, &id.to_string(), &id.to_string(), &addresses, &listen]).args(settings));
    }

    /// A client that is no member, and asks this member first.
    pub(crate) fn client(&self, first: u64, settings: &Settings) -> Client {
        let addresses = [0, 1, 2].map(|next| self.address(11 + (first - 1 + next) % 3).to_string());
        Client::connect("test", &addresses, settings).unwrap()
    }

    pub(crate) fn process(&self, id: u64) -> u32 {
        self.children[id as usize - 1].as_ref().unwrap().id()
    }

    pub(crate) fn kill(&mut self, id: u64) {
        if let Some(mut child) = self.children[id as usize - 1].take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Stops all threads of a process, or lets them continue.
    pub(crate) fn pause(&self, id: u64, is_paused: bool) {
        let process = Pid::from_raw(self.process(id).cast_signed()).unwrap();
        kill_process(process, if is_paused { Signal::STOP } else { Signal::CONT }).unwrap();
        if is_paused {
            assert!(waitpid(Some(process), WaitOptions::UNTRACED).unwrap().is_some_and(|(_, status)| status.stopped()));
        }
    }

    /// Reads lines until one gives a value.
    pub(crate) fn until<T>(&self, mut value: impl FnMut(Line) -> Option<T>) -> T {
        let end = boot_time() + BOUND;
        loop {
            assert!(boot_time() < end, "the expected line did not come");
            if let Some(value) = value(self.lines.recv_timeout(BOUND).expect("a line")) {
                return value;
            }
        }
    }
}

impl Drop for Trio {
    fn drop(&mut self) {
        (1..=3).for_each(|id| self.kill(id));
    }
}
