//! Tests the key and lock commands, which use the client port.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use raft_coordination::{Kv, LeaseOptions, Settings};
use raft_engine::generate_secret;
use raft_tests::servers::{Cluster, GROUP};
use raft_tests::wait::until;

use crate::cluster::raftctl;

#[test]
fn keys_are_read_written_and_watched() {
    let temp_dir = tempfile::tempdir().unwrap();
    let secret = temp_dir.path().join("secret").display().to_string();
    std::fs::write(&secret, generate_secret().unwrap()).unwrap();
    let settings = [
        ("disk_stall_timeout_ms", "60000"),
        ("secret", &generate_secret().unwrap()),
        ("client_listen", "127.0.0.1:0"),
        ("client_secret_file", &secret),
    ];
    let mut cluster = Cluster::stopped(1, &settings);
    let server = cluster.open(0).server().clone();
    let member = Kv::start(&server, GROUP, cluster.bootstrap(), &Settings::default()).unwrap();
    let address = server.status().client_listen.unwrap();

    for (name, more) in [
        ("operator", ""),
        ("web", " --groups 1,2 --valid-for 90d"),
        ("reader", " --read-only"),
        ("other", " --groups 2"),
    ] {
        let words = format!("credentials {name} {secret}.{name} --cluster test --client-secret-file {secret}{more}");
        assert!(raftctl(&words).status().unwrap().success());
    }

    let command_of = |name: &str, words: &str| {
        raftctl(&format!("{words} --cluster test --client-address {address} --client-credentials-file {secret}.{name}"))
    };
    let command = |words: &str| command_of("operator", words);
    let ask = |words: &str| {
        let output = command(words).args(["--timeout", "60"]).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };

    let denied = command_of("other", "kv get a/1 --timeout 60").output().unwrap();
    assert!(String::from_utf8(denied.stderr).unwrap().contains("do not cover group 1"));

    let put = ask("kv put a/1 x\x1by --if-revision 0");
    let first = member.get("a/1", Duration::from_secs(60)).unwrap().unwrap().revision;
    assert_eq!(put, (0, format!("revision {first}\n")));
    assert_eq!([ask("kv put a/1 z --if-revision 0").0, ask("kv get a/2").0, ask("holder a/1").0], [1; 3]);
    assert_eq!(ask("kv get a/1").1, "x\\u{1b}y\n");

    let long = Duration::from_secs(300);
    let token = member.acquire("a/boss", b"me", LeaseOptions::new(long), long).unwrap();
    let shown = ask("holder a/boss").1;
    assert!(
        shown.starts_with(&format!("me (token {token})\nheld by a member for ")) && shown.ends_with("; ttl 300.0 s\n"),
        "{shown}"
    );

    assert_eq!(ask("kv delete a/boss").0, 1);
    let deleted: u64 = ask("kv delete a/1").1.trim().strip_prefix("revision ").unwrap().parse().unwrap();
    assert_eq!(ask("kv get --prefix a/").1, "a/boss me\n");
    member.put("b", &[0xff], long).unwrap();
    assert!(ask("kv get b --json").1.contains(r#""value":[255]"#));

    let mut watch =
        command(&format!("kv watch a/ --after {first} --timeout 60")).stdout(Stdio::piped()).spawn().unwrap();
    let lines: Vec<_> = BufReader::new(watch.stdout.take().unwrap()).lines().take(2).map(Result::unwrap).collect();
    assert_eq!(lines, [format!("{token} put a/boss me"), format!("{deleted} delete a/1")]);
    watch.kill().unwrap();
    watch.wait().unwrap();

    assert_eq!([ask("kv put b 2 --keep-lease").0, ask("kv put c 2 --keep-lease").0, ask("kv put c 3").0], [0, 1, 0]);
    assert_eq!(
        command("kv get --prefix --start-after a/boss --limit 1 --timeout 60").arg("").output().unwrap().stdout,
        b"b 2\n"
    );

    let code_of =
        |name, words: &str| command_of(name, &format!("{words} --timeout 60")).output().unwrap().status.code().unwrap();
    assert_eq!(
        [code_of("reader", "kv get b"), code_of("reader", "kv put b 4"), code_of("web", "kv put b 4")],
        [0, 1, 0]
    );

    std::thread::scope(|scope| {
        let next = scope.spawn(|| member.acquire("a/boss", b"next", LeaseOptions::new(long), long).unwrap());
        until("the waiter is shown", || ask("holder a/boss").1.contains("waiter 1: a member, waiting for "));
        let unlock = format!("unlock a/boss --token {token}");
        assert_eq!([code_of("web", &unlock), ask("unlock a/boss --token 1").0], [1, 1]);
        assert_eq!(ask(&unlock), (0, "the lock expires within 300.0 s\n".into()));
        assert!(ask("holder a/boss --json").1.contains(r#""revoked":true"#) && member.renew(token, long).is_err());
        assert_eq!(ask(&format!("{unlock} --now")).0, 0);
        assert!(next.join().unwrap() > token);
    });

    let without_secret =
        raftctl(&format!("kv get b --cluster test --client-address {address} --timeout 60")).output().unwrap();
    assert!(String::from_utf8_lossy(&without_secret.stderr).contains("TLS"));
    server.close().unwrap();
    assert_eq!(command("kv get b --timeout 0.1").output().unwrap().status.code(), Some(3));
    assert_eq!(raftctl("kv get b --cluster test").output().unwrap().status.code(), Some(2));
}
