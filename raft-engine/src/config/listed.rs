//! Lists a server's configuration as names and values for operators. Secrets are redacted.

use super::{Config, Dispatch, Plaintext, table};

/// Returns basic facts about the server, followed by every setting in the form that [`Config::set`] accepts.
pub(crate) fn settings(config: &Config) -> Vec<(String, String)> {
    let dispatch = match config.dispatch {
        Dispatch::Threaded => "threaded",
        Dispatch::Host => "host",
    };
    let plaintext = |plaintext| match plaintext {
        Plaintext::Loopback => "loopback",
        Plaintext::Anywhere => "anywhere",
        Plaintext::Migrate => "migrate",
    };

    let mut listed = vec![
        ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ("data_dir", config.data_dir.display().to_string()),
        ("listen", config.listen.clone()),
        ("dispatch", dispatch.to_owned()),
        ("kind", if config.settings.is_witness { "witness" } else { "full" }.to_owned()),
    ];
    listed.extend(table::fields(&mut config.clone()).map(|(name, field)| (name, field.text())));
    listed.push(("plaintext", plaintext(config.plaintext).to_owned()));
    listed.extend(config.sources.listed());

    let peers = config.settings.peer_addresses.iter().map(|(id, address)| (format!("peer.{id}"), address.clone()));
    let port = config.client_listen.iter().flat_map(|listen| {
        let first = [("listen", listen.clone()), ("plaintext", plaintext(config.client_plaintext).to_owned())];
        first.into_iter().chain(config.client_sources.listed()).map(|(name, value)| (format!("client_{name}"), value))
    });
    listed.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(port).chain(peers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::tls::generate_secret;

    #[test]
    fn every_setting_except_secrets_is_listed_with_its_value() {
        let mut config = Config::new("shop", 1, "/data", "127.0.0.1:0");
        let secret = generate_secret().unwrap();
        let mut wanted = Vec::new();
        for (number, name) in (1000..).zip(table::names().into_iter().chain(["peer.2"])) {
            let value = match name.trim_start_matches("client_") {
                "plaintext" if name != "plaintext" => "anywhere".to_owned(),
                "listen" | "address" => "c:3".to_owned(),
                "forwarding" | "balance_leaders" => "off".to_owned(),
                "plaintext" => "migrate".to_owned(),
                "secret" => secret.clone(),
                "tls_identity" => "spiffe://a/{id}".to_owned(),
                "name" => "shop-2".to_owned(),
                "revoked_clients" => "web,batch".to_owned(),
                "log_level" => "warning".to_owned(),
                "on_divergence" => "resync".to_owned(),
                "initial_members" => "shop-1=a:1,shop-2=b:1".to_owned(),
                "peer.2" => "b:2".to_owned(),
                "secret_file" | "tls_ca" | "tls_certificate" | "tls_key" => format!("/etc/{number}"),
                _ => number.to_string(),
            };
            config.set(name, &value).unwrap();
            wanted.push((name.to_owned(), if name.ends_with("secret") { "(1, not shown)".to_owned() } else { value }));
        }

        assert_eq!(settings(&config)[5..], wanted);
    }
}
