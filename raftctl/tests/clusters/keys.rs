//! The commands for keys and locks, over the client channel.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use raft_coordination::{Client, LeaseOptions, Settings};
use raft_engine::generate_secret;
use raft_tests::servers::{Cluster, GROUP};

use crate::cluster::raftctl;

#[test]
fn keys_are_read_written_and_watched() {
    let mut cluster = Cluster::stopped(1, &[("disk_stall_timeout_ms", "60000")]);
    let secret = cluster.path("secret").display().to_string();
    std::fs::write(&secret, generate_secret().unwrap()).unwrap();
    let (server, mut settings) = (cluster.open(0).server().clone(), Settings::default());
    settings.set("client_listen", "127.0.0.1:0").unwrap();
    settings.set("client_secret_file", &secret).unwrap();
    let member = Client::start(&server, GROUP, cluster.bootstrap(), &settings).unwrap();
    let address = member.listen_address().unwrap();
    let command = |words: &str| {
        raftctl(&format!("{words} --cluster test --client-address {address} --client-secret-file {secret}"))
    };
    let ask = |words: &str| {
        let output = command(words).args(["--timeout", "60"]).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };

    let put = ask("put a/1 x\x1by --if-revision 0");
    let first = member.get("a/1", Duration::from_secs(60)).unwrap().unwrap().revision;
    assert_eq!(put, (0, format!("revision {first}\n")));
    assert_eq!([ask("put a/1 z --if-revision 0").0, ask("get a/2").0, ask("holder a/1").0], [1; 3]);
    assert_eq!(ask("put a/1 z --group 7").0, 2);
    assert_eq!(ask("get a/1").1, "x\\u{1b}y\n");
    let long = Duration::from_secs(300);
    let token = member.acquire("a/boss", b"me", LeaseOptions::new(long), long).unwrap();
    assert_eq!(ask("holder a/boss").1, format!("me (token {token})\n"));
    assert_eq!([ask("delete a/boss").0, ask("delete a/1").0], [1, 0]);
    assert_eq!(ask("get --prefix a/").1, "a/boss me\n");
    member.put("b", &[0xff], long).unwrap();
    assert!(ask("get b --json").1.contains(r#""value":[255]"#));

    let mut watch = command(&format!("watch a/ --after {first} --timeout 60")).stdout(Stdio::piped()).spawn().unwrap();
    let lines: Vec<_> = BufReader::new(watch.stdout.take().unwrap()).lines().take(2).map(Result::unwrap).collect();
    assert_eq!(lines, [format!("{token} put a/boss me"), format!("{} delete a/1", token + 2)]);
    watch.kill().unwrap();
    watch.wait().unwrap();

    let without_secret =
        raftctl(&format!("get b --cluster test --client-address {address} --timeout 60")).output().unwrap();
    assert!(String::from_utf8_lossy(&without_secret.stderr).contains("client_secret"));
    server.close().unwrap();
    assert_eq!(command("get b --timeout 0.1").output().unwrap().status.code(), Some(3));
    assert_eq!(raftctl("get b --cluster test").output().unwrap().status.code(), Some(2));
}
