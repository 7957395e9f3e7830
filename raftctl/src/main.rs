//! The program `raftctl`. All of it is in the library, which the Python package calls, too.

fn main() -> std::process::ExitCode {
    raftctl::run(std::env::args_os().skip(1)).into()
}
