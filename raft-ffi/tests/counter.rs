//! The program that new users copy: from README.md, and from the opening of the header. Built as the README says, and
//! run as three servers.

mod support;

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// More than any wait takes on a slow machine.
const BOUND: Duration = Duration::from_secs(60);

/// The blocks of a page in Markdown that are in this language.
fn blocks(page: &str, language: &str) -> Vec<String> {
    let begin = format!("```{language}\n");
    page.split(&begin).skip(1).map(|rest| rest.split("```\n").next().unwrap_or(rest).to_owned()).collect()
}

fn readme() -> String {
    fs::read_to_string(support::root().join("README.md")).unwrap()
}

#[test]
fn the_header_shows_the_program_of_the_readme() {
    let header = fs::read_to_string(support::root().join("include/raft/raft.h")).unwrap();
    let (_, rest) = header.split_once("A COMPLETE PROGRAM").unwrap();
    let (program, _) = rest.split_once("\n */").unwrap();
    let lines = program.lines().skip(2).map(|line| line.strip_prefix(" *   ").unwrap_or("").to_owned() + "\n");
    assert_eq!(lines.collect::<String>(), blocks(&readme(), "c")[0]);
}

/// Builds the program with the README's own command, and warnings as errors. It listens at `address`, which no other
/// test has.
fn build(directory: &Path, address: &str) -> PathBuf {
    let readme = readme();
    fs::write(directory.join("counter.c"), blocks(&readme, "c")[0].replace("127.0.0.1", address)).unwrap();
    let commands = blocks(&readme, "sh").concat();
    let command = commands.lines().find(|line| line.starts_with("cc counter.c ")).expect("how to build the program");
    let include = support::root().join("include").display().to_string();
    let library = support::library_directory().display().to_string();
    let words = command.split_whitespace().skip(1);
    let words =
        words.map(|word| word.replace("-Iinclude", &format!("-I{include}")).replace("target/release", &library));
    let mut compile = support::compiler("CC", "cc");
    compile.args(["-Wall", "-Wextra", "-Werror"]).args(words).current_dir(directory);
    support::expect_success("counter.c", &compile.output().unwrap());
    directory.join("counter")
}

/// What a server printed, and where.
#[derive(Debug)]
enum Line {
    Value(u64),
    Error(String),
}

/// One server, killed when it goes.
struct Server(Child);

impl Server {
    fn start(program: &Path, id: usize, told: &Sender<(usize, Line)>) -> Self {
        let mut command = Command::new("stdbuf");
        command.arg("-oL").arg(program).arg(id.to_string()).current_dir(program.parent().unwrap());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("stdbuf of coreutils");
        tell(id, child.stdout.take().unwrap(), told.clone(), |line| Line::Value(line.parse().unwrap()));
        tell(id, child.stderr.take().unwrap(), told.clone(), Line::Error);
        Self(child)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn tell(id: usize, from: impl Read + Send + 'static, to: Sender<(usize, Line)>, line: fn(String) -> Line) {
    thread::spawn(move || {
        for text in BufReader::new(from).lines().map_while(Result::ok) {
            let _ = to.send((id, line(text)));
        }
    });
}

/// All values that were printed: none may come twice.
#[derive(Default)]
struct Seen(BTreeSet<u64>);

impl Seen {
    /// Waits until each of these servers has printed two more values.
    fn two_more(&mut self, servers: &[usize], told: &Receiver<(usize, Line)>) {
        let mut counts = [0; 4];
        while servers.iter().any(|&id| counts[id] < 2) {
            match told.recv_timeout(BOUND).expect("a line in time") {
                (id, Line::Value(value)) => {
                    assert!(self.0.insert(value), "server {id} prints {value}, which was printed before");
                    counts[id] += 1;
                }
                (id, Line::Error(text)) => eprintln!("server {id}: {text}"),
            }
        }
    }
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the program sleeps in real time")]
fn the_program_of_the_readme_runs_on_three_servers() {
    let directory = tempfile::tempdir().unwrap();
    let program = build(directory.path(), "127.99.1.1");
    let (tell, told) = channel();
    // Alone, it says once a second why it waits.
    let start = Instant::now();
    let first = Server::start(&program, 1, &tell);
    let mut refusals = 0;
    while refusals < 3 {
        match told.recv_timeout(BOUND).expect("a line in time") {
            (1, Line::Error(text)) if text.contains("not bootstrapped") => refusals += 1,
            // On a busy machine, its last try may have no answer in time.
            (1, Line::Error(text)) if text.contains("the timeout is over") => {}
            line => panic!("{line:?}"),
        }
    }
    assert!(start.elapsed() > Duration::from_millis(1900), "it asks again without a pause");

    let mut seen = Seen::default();
    let (second, third) = (Server::start(&program, 2, &tell), Server::start(&program, 3, &tell));
    seen.two_more(&[1, 2, 3], &told);
    drop(first);
    seen.two_more(&[2, 3], &told);
    let first = Server::start(&program, 1, &tell);
    seen.two_more(&[1, 2, 3], &told);
    drop((first, second, third));
}

#[test]
fn a_second_start_of_a_server_names_the_reason() {
    let directory = tempfile::tempdir().unwrap();
    let program = build(directory.path(), "127.99.1.2");
    let (tell, told) = channel();
    let _first = Server::start(&program, 1, &tell);
    told.recv_timeout(BOUND).expect("a line in time");
    let again = Command::new(&program).arg("1").current_dir(directory.path()).output().unwrap();
    assert_eq!(again.status.code(), Some(1));
    let text = String::from_utf8(again.stderr).unwrap();
    assert!(text.contains("counter-1") && text.contains("in use"), "{text}");
}
