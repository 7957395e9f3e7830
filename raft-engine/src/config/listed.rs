//! The configuration of a server as names and values, for operators. No secret is among them.

use raft_proto::endpoint::InitialMember;

use super::{Config, Dispatch, Plaintext};

/// What the server is, and then every setting as [`Config::set`] takes it.
pub(crate) fn settings(config: &Config) -> Vec<(String, String)> {
    let settings = &config.settings;
    let on_or_off = |is_on| if is_on { "on" } else { "off" }.to_owned();
    let dispatch = match config.dispatch {
        Dispatch::Threaded => "threaded",
        Dispatch::Host => "host",
    };
    let plaintext = match config.plaintext {
        Plaintext::Loopback => "loopback",
        Plaintext::Anywhere => "anywhere",
        Plaintext::Migrate => "migrate",
    };
    let initial_member = |it: &InitialMember| match it.metadata.is_empty() {
        true => format!("{}={}", it.name, it.address),
        // Metadata may be private.
        false => format!("{}={}/...", it.name, it.address),
    };
    let named = [
        ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ("data_dir", config.data_dir.display().to_string()),
        ("listen", config.listen.clone()),
        ("dispatch", dispatch.to_owned()),
        ("election_timeout_ms", settings.election_timeout.as_millis().to_string()),
        ("heartbeat_ms", settings.heartbeat_interval.as_millis().to_string()),
        ("disk_stall_timeout_ms", settings.disk_stall_timeout.as_millis().to_string()),
        ("scrub_interval_ms", settings.scrub_interval.unwrap_or_default().as_millis().to_string()),
        ("revision_floor", settings.revision_floor.to_string()),
        ("max_entry_bytes", settings.max_entry_bytes.to_string()),
        ("in_flight_bytes", settings.in_flight_bytes.to_string()),
        ("uncommitted_bytes", settings.uncommitted_bytes.to_string()),
        ("queue_bytes", settings.queue_bytes.to_string()),
        ("cache_bytes", settings.cache_bytes.to_string()),
        ("connection_bytes", settings.connection_bytes.to_string()),
        ("segment_bytes", settings.segment_bytes.to_string()),
        ("snapshot_log_bytes", settings.snapshot_log_bytes.to_string()),
        ("snapshot_bytes_per_second", settings.snapshot_bytes_per_second.to_string()),
        ("log_bytes", settings.log_bytes.to_string()),
        ("forwarding", on_or_off(settings.forwarding)),
        ("forward_bytes", settings.forward_bytes.to_string()),
        ("balance_leaders", on_or_off(settings.balance_leaders)),
        ("id", if config.id == 0 { "auto".to_owned() } else { config.id.to_string() }),
        ("name", settings.name.map(|name| name.to_string()).unwrap_or_default()),
        ("initial_members", settings.initial_members.iter().map(initial_member).collect::<Vec<_>>().join(",")),
        ("replace_after_ms", settings.replace_after.map_or("off".to_owned(), |after| after.as_millis().to_string())),
        ("plaintext", plaintext.to_owned()),
    ];
    let named = named.into_iter().chain(config.sources.listed()).map(|(name, value)| (name.to_owned(), value));
    named.chain(settings.peer_addresses.iter().map(|(id, address)| (format!("peer.{id}"), address.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::NAMES;
    use crate::net::tls::generate_secret;

    #[test]
    fn every_setting_is_listed_as_it_was_set_but_the_secret() {
        let mut config = Config::new("shop", 1, "/data", "127.0.0.1:0");
        let secret = generate_secret().unwrap();
        let mut wanted = Vec::new();
        for (number, name) in (1000..).zip(NAMES.into_iter().chain(["peer.2"])) {
            let value = match name {
                "forwarding" | "balance_leaders" => "off".to_owned(),
                "plaintext" => "migrate".to_owned(),
                "secret" => secret.clone(),
                "tls_identity" => "spiffe://a/{id}".to_owned(),
                "name" => "shop-2".to_owned(),
                "initial_members" => "shop-1=a:1,shop-2=b:1".to_owned(),
                "peer.2" => "b:2".to_owned(),
                "secret_file" | "tls_ca" | "tls_certificate" | "tls_key" => format!("/etc/{number}"),
                _ => number.to_string(),
            };
            config.set(name, &value).unwrap();
            wanted.push((name.to_owned(), if name == "secret" { "(1, not shown)".to_owned() } else { value }));
        }
        assert_eq!(settings(&config)[4..], wanted);
    }
}
