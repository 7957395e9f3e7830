//! Server configuration: names, addresses, limits and timeouts. It is validated as a whole when the server is opened.

pub(crate) mod listed;
mod live;
#[cfg(test)]
mod reference;
mod table;

use std::path::PathBuf;

use raft_proto::endpoint::Settings;
use raft_proto::types::{Address, ClusterId, Entry, LogLevel, ServerId, Subject};

use crate::monitoring::history::Log;
use crate::net::plaintext::Plaintext;
use crate::net::ports::AT_CLIENT_PORT;
use crate::net::tls::{Loaded, Owner, Sources, UriTemplate, may_hold_secret};

/// An error caused by an invalid setting or combination of settings.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// There is no setting with this name.
    #[error("there is no setting `{key}`; valid settings are {names} and peer.ID", names = table::names().join(", "))]
    UnknownKey {
        /// The name that was given. It is redacted if it might contain a secret.
        key: String,
    },
    /// The value is invalid for this setting. The error omits the value because it might be a misplaced secret.
    #[error("the value of `{key}` is not valid: expected {expected}")]
    BadValue {
        /// The setting.
        key: String,
        /// What a valid value looks like.
        expected: &'static str,
    },
    /// A secret, certificate or key is invalid, or its file cannot be read. The error never contains the secret.
    #[error("{message}")]
    Credentials {
        /// A description of the problem and how to fix it.
        message: String,
    },
    /// The setting cannot be changed while the server is running.
    #[error("`{key}` cannot be changed while the server is running: {reason}")]
    NeedsRestart {
        /// The setting.
        key: String,
        /// The reason, and what to do instead.
        reason: &'static str,
    },
    /// Two settings contradict each other.
    #[error("{message}")]
    Conflict {
        /// A description of the conflict and how to resolve it.
        message: String,
    },
}

/// Selects the threads that run state machine callbacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Dispatch {
    /// Callbacks run on the engine's threads.
    #[default]
    Threaded,
    /// Callbacks run on the application's threads, inside [`Server::dispatch`](crate::Server::dispatch).
    Host,
}

/// The configuration of a [`Server`](crate::Server).
///
/// Start with [`Config::new`], then assign fields directly or change settings by name with [`Config::set`].
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use raft_engine::Config;
///
/// # fn main() -> Result<(), raft_engine::ConfigError> {
/// let mut config = Config::new("shop", 1, "/var/lib/shop", "127.0.0.1:7100");
/// config.settings.election_timeout = Duration::from_secs(1);
/// config.set("heartbeat_ms", "250")?;
/// config.check()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The name shared by all servers in the cluster. See [`ClusterId::FORM`] for the allowed names.
    pub cluster: String,
    /// The server's ID within the cluster. Never reuse an ID with a different data directory. With `auto` (0 in the
    /// API), an ID is generated together with the data directory, and the server requires a `name`. Setting `id` by
    /// name overrides the ID that the application passed when it created the configuration.
    pub id: u64,
    /// The directory in which the server stores its log and snapshots. If it does not exist, it is created with access
    /// for its owner only; the parent directory must exist. The directory may be renamed while the server is open,
    /// because the server holds a handle to it.
    pub data_dir: PathBuf,
    /// The address on which to listen for peers, as `host:port`. Port 0 selects a free port, which is reported in
    /// [`ServerStatus::listen`](crate::ServerStatus::listen).
    pub listen: String,
    /// Which threads run state machine callbacks: the engine's threads (`threaded`) or the application's (`host`). C
    /// applications set this by name, whereas Rust applications assign the `Config` field. In Python, the default is
    /// `host`, which means the `raft-dispatch` thread.
    pub dispatch: Dispatch,
    /// How many of the server's groups can run their callbacks at the same time, at most 256. The callbacks of one
    /// group still run one at a time. Above 1, any data that the state machines share needs a lock, and `dispatch` must
    /// be `threaded`, which then is also the default in Python.
    pub callback_threads: usize,
    /// Where unencrypted peer connections are allowed. Without a secret or certificates, `loopback` allows connections
    /// only within this machine, from the server's own user and root. `anywhere` also allows other users and other
    /// machines. With a secret or certificates, `migrate` also allows servers that do not have credentials yet.
    pub plaintext: Plaintext,
    /// Limits and timeouts.
    pub settings: Settings,
    /// A sink for events, typically the application's logger. If `None`, events are delivered only to the state
    /// machines.
    pub log: Option<Log>,
    /// The minimum severity of the events that are passed to the application's logger. In Go, Java and Node.js, filter
    /// events in the logger instead.
    pub log_level: LogLevel,
    /// The sources of the server's certificate and of the certificates that it trusts. See [`Config::set`].
    pub(crate) sources: Sources,
    /// The address on which to listen for clients, as `host:port`. The client port serves all groups on the server and
    /// uses separate credentials from the peer port. If this is not set, the server does not accept clients.
    pub client_listen: Option<String>,
    /// The equivalent of `sources` for the client port.
    pub(crate) client_sources: Sources,
    /// Where unencrypted client connections are allowed if the client port has no credentials: only from the server's
    /// own user and root on this machine (`loopback`), or also from other users and other machines (`anywhere`).
    pub(crate) client_plaintext: Plaintext,
}

/// An upper bound on the overhead that the queue charges for an entry's header and session, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 4096;

const MAX_CALLBACK_THREADS: usize = 256;

impl Config {
    /// Creates a configuration with the default settings. A relative `data_dir` is resolved immediately.
    pub fn new(cluster: impl Into<String>, id: u64, data_dir: impl Into<PathBuf>, listen: impl Into<String>) -> Self {
        let data_dir = data_dir.into();
        Self {
            cluster: cluster.into(),
            id,
            data_dir: std::path::absolute(&data_dir).unwrap_or(data_dir),
            listen: listen.into(),
            dispatch: Dispatch::default(),
            callback_threads: 1,
            plaintext: Plaintext::default(),
            settings: default_settings(),
            log: None,
            log_level: LogLevel::Info,
            sources: Sources::default(),
            client_listen: None,
            client_sources: Sources::of_client_port(),
            client_plaintext: Plaintext::default(),
        }
    }

    /// Like [`Config::new`], but configures a *witness*: a member without a state machine that stores commands only
    /// while a full member is missing them.
    ///
    /// A witness automatically participates in every group that lists it as a member, so do not start groups on it. It
    /// uses smaller log segments and a smaller cache. See `docs/operating/high-availability.md` in the repository.
    pub fn witness(
        cluster: impl Into<String>,
        id: u64,
        data_dir: impl Into<PathBuf>,
        listen: impl Into<String>,
    ) -> Self {
        let mut config = Self::new(cluster, id, data_dir, listen);
        let settings = &mut config.settings;
        (settings.is_witness, settings.segment_bytes, settings.cache_bytes) = (true, 2 << 20, 1 << 20);
        config
    }

    /// Changes a setting by name, for example from a configuration file or the command line.
    ///
    /// Sizes are in bytes and durations are in milliseconds. Relative paths are resolved immediately, so the process
    /// may change its working directory afterward. `docs/reference/settings.md` in the repository lists every setting
    /// with its default and accepted values.
    ///
    /// Most settings are named after a field of [`Settings`] or [`Config`]. Durations have the suffix `_ms`, as in
    /// `election_timeout_ms`, booleans are `on` or `off`, and an optional duration is disabled with `off`. Two names
    /// differ from their fields: `heartbeat_ms` sets [`Settings::heartbeat_interval`], and `peer.ID` adds an entry to
    /// [`Settings::peer_addresses`].
    ///
    /// # Credentials
    ///
    /// With a secret or certificates, all connections between servers are encrypted and mutually authenticated. If
    /// several credentials are set, the server presents the certificate of the first and trusts all of them. See
    /// `docs/operating/security.md` in the repository for a guide.
    ///
    /// - `secret`: The cluster's shared secret, as generated by `generate_secret` or `raftctl secret`. Separate
    ///   multiple secrets with commas.
    /// - `secret_file`: A file that contains one secret per line. A `#` starts a comment.
    /// - `tls_ca`: A PEM file that contains the trusted certificate authorities.
    /// - `tls_certificate`: A PEM file that contains this server's certificate.
    /// - `tls_key`: A PEM file that contains this server's private key.
    /// - `tls_identity`: The template for the URI that identifies a server in its certificate. If this is not set, the
    ///   template is `raft://{cluster}/{id}`.
    ///
    /// To configure the port for [clients](crate::Client), add the prefix `client_` to these names or to `plaintext`
    /// (which then accepts only `loopback` and `anywhere`). Give clients [credentials](crate::issue_credentials), never
    /// the secret itself.
    ///
    /// # Errors
    /// Fails if the setting is unknown or the value is invalid. The configuration is left unchanged. Conflicts between
    /// settings are detected later, by [`Config::check`].
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let found = table::fields(self).into_iter().find(|(name, _)| *name == key);
        if let Some((_, field)) = found {
            return field.set(value).map_err(|expected| bad(key, expected));
        }

        match (key, key.strip_prefix("client_").filter(|_| CLIENT_PORT.contains(&key))) {
            ("client_listen", _) => {
                let address = Address::parse_to_listen(value).map_err(|expected| bad(key, expected))?;
                self.client_listen = Some(address.as_str().into());
            }
            ("client_plaintext", _) if value == "migrate" => return Err(bad(key, "loopback or anywhere")),
            (_, Some(key)) => set_encryption(&mut self.client_sources, &mut self.client_plaintext, key, value)
                .map_err(at_client_port)?,
            (_, None) => return self.set_for_peers(key, value),
        }
        Ok(())
    }

    fn set_for_peers(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let Some(id) = key.strip_prefix("peer.").and_then(|id| id.parse().ok()).filter(|&id| id != 0) else {
            return set_encryption(&mut self.sources, &mut self.plaintext, key, value);
        };
        let address = Address::parse(value).map_err(|expected| bad(key, expected))?;
        self.settings.peer_addresses.insert(ServerId(id), address.as_str().into());
        Ok(())
    }

    /// Checks that the settings are consistent with each other. [`Server::open`](crate::Server::open) calls this
    /// automatically.
    ///
    /// # Errors
    /// Returns the first conflict found, with advice on how to resolve it.
    pub fn check(&self) -> Result<(), ConfigError> {
        let conflict = |message: String| Err(ConfigError::Conflict { message });
        let settings = &self.settings;

        cluster_id(&self.cluster)?;
        if self.id == 0 && settings.name.is_none() {
            return conflict("a server's id must not be 0 or `auto` unless `name` is set".into());
        }
        if self.id != 0 && (settings.name.is_some() || !settings.initial_members.is_empty()) {
            return conflict("`name` and `initial_members` require id=auto".into());
        }
        if let Err(expected) = Address::parse_to_listen(&self.listen) {
            return conflict(format!("the address to listen on is not valid: expected {expected}"));
        }

        if settings.heartbeat_interval.is_zero() || settings.election_timeout < 3 * settings.heartbeat_interval {
            return conflict(format!(
                "election_timeout_ms ({}) must be at least three times heartbeat_ms ({})",
                settings.election_timeout.as_millis(),
                settings.heartbeat_interval.as_millis()
            ));
        }
        if !(1..=MAX_CALLBACK_THREADS).contains(&self.callback_threads) {
            return conflict(format!("callback_threads must be between 1 and {MAX_CALLBACK_THREADS}"));
        }
        if self.callback_threads > 1 && self.dispatch != Dispatch::Threaded {
            return conflict("callback_threads above 1 requires dispatch=threaded".into());
        }
        if settings.is_witness && self.client_listen.is_some() {
            return conflict("a witness does not serve clients: remove `client_listen`".into());
        }
        if settings.disk_stall_timeout.is_zero() {
            return conflict("disk_stall_timeout_ms must be positive".into());
        }

        if !settings.segment_bytes.is_multiple_of(4096) || settings.segment_bytes < 1 << 20 {
            return conflict("segment_bytes must be a multiple of 4096 and at least 1048576".into());
        }
        if settings.log_target_bytes < 2 * settings.segment_bytes {
            return conflict("log_target_bytes must be at least two segments (2 * segment_bytes)".into());
        }
        if settings.max_entry_bytes > Entry::MAX_COMMAND_BYTES {
            return conflict(format!("max_entry_bytes must be at most {}", Entry::MAX_COMMAND_BYTES));
        }

        check_encryption(&self.sources, self.plaintext)?;
        check_encryption(&self.client_sources, self.client_plaintext).map_err(at_client_port)?;
        if self.client_listen.is_none() && (settings.client_address.is_some() || !self.client_sources.is_empty()) {
            return conflict("`client_address` and the client port credentials need `client_listen` to be set".into());
        }
        self.check_no_open_port()?;

        for (name, bytes) in [
            ("in_flight_bytes", settings.in_flight_bytes),
            ("connection_bytes", settings.connection_bytes),
            ("forward_bytes", settings.forward_bytes),
        ] {
            if bytes < 4096 {
                return conflict(format!("{name} ({bytes}) must be at least 4096"));
            }
        }

        let queue_bytes = settings.max_entry_bytes + ENTRY_OVERHEAD_BYTES;
        for (name, bytes, min_bytes) in [
            ("queue_bytes", settings.queue_bytes, queue_bytes),
            ("uncommitted_bytes", settings.uncommitted_bytes, settings.max_entry_bytes),
        ] {
            if bytes < min_bytes {
                let max_entry_bytes = settings.max_entry_bytes;
                return conflict(format!(
                    "{name} ({bytes}) must be at least {min_bytes}, so that max_entry_bytes ({max_entry_bytes}) fits"
                ));
            }
        }
        Ok(())
    }

    /// Checks that credentials on one port are not undone by the other. Both ports give access to the data, and any
    /// user of the machine can connect to a loopback address.
    fn check_no_open_port(&self) -> Result<(), ConfigError> {
        let message = match (self.sources.is_empty(), self.client_sources.is_empty()) {
            (false, true) if self.client_listen.is_some() && self.client_plaintext != Plaintext::Anywhere => {
                "the server has credentials, but anyone could read and write its data through the client port: set \
                 client_secret_file or client_tls_..., or remove client_listen. To leave that port open, set \
                 client_plaintext=anywhere"
            }
            (true, false) if self.plaintext != Plaintext::Anywhere => {
                "the client port has credentials, but anyone could read the data or change the cluster through the peer \
                 port: set secret_file or tls_... as well. To leave that port open, set plaintext=anywhere"
            }
            _ => return Ok(()),
        };
        Err(ConfigError::Conflict { message: message.into() })
    }

    /// The identity that the credentials must belong to.
    pub(crate) fn owner(&self) -> Owner {
        Owner { cluster: self.cluster.clone(), subject: Subject::of_server(ServerId(self.id), self.settings.name) }
    }
}

/// Validates a cluster name.
pub(crate) fn cluster_id(name: &str) -> Result<ClusterId, ConfigError> {
    let message = format!("the cluster name must be {}", ClusterId::FORM);
    ClusterId::new(name).ok_or(ConfigError::Conflict { message })
}

/// Reads the credential files. Returns `None` if connections are not encrypted.
pub(crate) fn load_credentials(sources: &Sources, owner: &Owner) -> Result<Option<Loaded>, ConfigError> {
    if sources.is_empty() {
        return Ok(None);
    }
    Loaded::new(sources, owner).map(Some).map_err(|message| ConfigError::Credentials { message })
}

/// The encryption settings, which are the same for servers and operators.
pub(crate) const ENCRYPTION: [&str; 7] =
    ["plaintext", "secret", "secret_file", "tls_ca", "tls_certificate", "tls_key", "tls_identity"];

/// The client port settings that are not part of the endpoint's [`Settings`].
const CLIENT_PORT: [&str; 8] = [
    "client_listen",
    "client_plaintext",
    "client_secret",
    "client_secret_file",
    "client_tls_ca",
    "client_tls_certificate",
    "client_tls_key",
    "client_tls_identity",
];

/// Rewrites an error about encryption settings so that it refers to the client port.
pub(crate) fn at_client_port(error: ConfigError) -> ConfigError {
    match error {
        ConfigError::BadValue { key, expected } => ConfigError::BadValue { key: format!("client_{key}"), expected },
        ConfigError::Credentials { message } => {
            ConfigError::Credentials { message: format!("{AT_CLIENT_PORT}: {message}") }
        }
        ConfigError::Conflict { message } => ConfigError::Conflict { message: format!("{AT_CLIENT_PORT}: {message}") },
        other @ (ConfigError::UnknownKey { .. } | ConfigError::NeedsRestart { .. }) => other,
    }
}

/// Changes one of the [`ENCRYPTION`] settings. Any other key is reported as unknown.
pub(crate) fn set_encryption(
    sources: &mut Sources,
    plaintext: &mut Plaintext,
    key: &str,
    value: &str,
) -> Result<(), ConfigError> {
    match key {
        "plaintext" => {
            *plaintext = match value {
                "loopback" => Plaintext::Loopback,
                "anywhere" => Plaintext::Anywhere,
                "migrate" => Plaintext::Migrate,
                _ => return Err(bad(key, "loopback, anywhere or migrate")),
            }
        }
        "secret" => {
            let named = |error| ConfigError::Credentials { message: format!("`secret`: {error}") };
            sources.set_secret(value).map_err(named)?;
        }
        "secret_file" => sources.set_secret_file(path(key, value)?),
        "tls_ca" => sources.set_authorities(path(key, value)?),
        "tls_certificate" => sources.set_certificate(path(key, value)?),
        "tls_key" => sources.set_key(path(key, value)?),
        "tls_identity" => {
            let expected = "a URI such as spiffe://example.org/{cluster}/{id}. It must contain one {id} or {name} \
                            placeholder, which must not be next to a digit or another placeholder";
            sources.set_uris(UriTemplate::parse(value).ok_or_else(|| bad(key, expected))?);
        }
        _ => return Err(unknown(key)),
    }
    Ok(())
}

/// Checks that the encryption settings are consistent with each other.
pub(crate) fn check_encryption(sources: &Sources, plaintext: Plaintext) -> Result<(), ConfigError> {
    sources.check().map_err(|message| ConfigError::Conflict { message })?;
    let message = match (plaintext, sources.is_empty()) {
        (Plaintext::Anywhere, false) => {
            "plaintext=anywhere conflicts with the secret or certificates: remove one or the other. To roll out a \
             secret to a running cluster one server at a time, set plaintext=migrate"
        }
        (Plaintext::Migrate, true) => {
            "plaintext=migrate is for migrating to encrypted connections, so it needs a secret (secret_file or \
             secret) or certificates (tls_...)"
        }
        _ => return Ok(()),
    };
    Err(ConfigError::Conflict { message: message.into() })
}

/// Returns the absolute path of a credential file. The path must be absolute because the file is reloaded whenever it
/// changes, possibly from a different working directory. A value that looks like a secret is rejected unless that file
/// exists, because paths appear in errors and events.
pub(crate) fn path(key: &str, value: &str) -> Result<PathBuf, ConfigError> {
    let expected = "the path of a file, not its contents";
    std::path::absolute(value)
        .ok()
        .filter(|path| !may_hold_secret(value) || path.exists())
        .ok_or_else(|| bad(key, expected))
}

pub(crate) fn bad(key: &str, expected: &'static str) -> ConfigError {
    ConfigError::BadValue { key: key.into(), expected }
}

fn unknown(key: &str) -> ConfigError {
    ConfigError::UnknownKey { key: if may_hold_secret(key) { "(not shown)" } else { key }.into() }
}

pub(crate) fn default_settings() -> Settings {
    let mut settings = Settings::default();
    if cfg!(feature = "trial-format") && std::env::var_os("RAFT_TRIAL_FORMAT").is_some() {
        settings.newest_format = raft_proto::types::Format::TRIAL;
    }
    settings
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::net::tls::generate_secret;

    fn config() -> Config {
        Config::new("cluster", 1, "data", "127.0.0.1:0")
    }

    #[test]
    fn an_existing_file_is_not_mistaken_for_a_secret() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("TestClusterSurvivesRotationOfTheSecret1234567890");
        assert!(path("secret_file", file.to_str().unwrap()).is_err());
        std::fs::write(&file, "").unwrap();
        assert_eq!(path("secret_file", file.to_str().unwrap()), Ok(file));
    }

    #[test]
    fn every_address_setting_trims_spaces_and_refuses_a_url() {
        let mut config = config();
        for key in ["client_listen", "client_address", "peer.2"] {
            config.set(key, " a:1 ").unwrap();
            assert!(config.set(key, "tcp://a:1").unwrap_err().to_string().contains("without a scheme"), "{key}");
        }
        config.set("initial_members", "b = a:1 , c=a:2").unwrap();
        assert!(config.set("initial_members", "b=tcp://a:1").is_err());

        let Config { client_listen, settings, .. } = config;
        let (peer, member) = (&settings.peer_addresses[&ServerId(2)], &settings.initial_members[0].address);
        assert_eq!([&client_listen.unwrap(), &settings.client_address.unwrap(), peer, member], ["a:1"; 4]);
    }

    #[test]
    fn settings_are_changed_by_name() {
        let mut config = config();
        config.set("election_timeout_ms", "1000").unwrap();
        config.set("peer.2", "proxy:99").unwrap();
        assert_eq!(config.settings.election_timeout, Duration::from_secs(1));
        assert_eq!(config.settings.peer_addresses[&ServerId(2)], "proxy:99");
    }

    #[test]
    fn every_setting_named_in_an_error_exists() {
        for name in table::names() {
            let value = match name {
                "plaintext" | "client_plaintext" => "anywhere",
                "client_listen" | "client_address" => "a:1",
                "forwarding" | "balance_leaders" => "off",
                "name" | "revoked_clients" => "shop-2",
                "log_level" => "warning",
                "on_divergence" => "resync",
                "initial_members" => "shop-1=a:1, shop-2=b:1/b:2",
                "secret" | "client_secret" => &generate_secret().unwrap(),
                "tls_identity" | "client_tls_identity" => "spiffe://example.org/{id}",
                _ => "4096",
            };
            config().set(name, value).unwrap();
        }
    }

    #[test]
    fn an_unknown_name_and_a_bad_value_are_different_errors() {
        let mut config = config();
        for key in ["election_timeout", "peer.", "peer.0", "peer.x", ""] {
            assert_eq!(config.set(key, "1"), Err(ConfigError::UnknownKey { key: key.into() }));
        }

        for (key, value) in [
            ("log_target_bytes", "0"),
            ("log_target_bytes", "-1"),
            ("queue_bytes", "1k"),
            ("peer.1", "nowhere"),
            ("peer.1", "a\nb:1"),
        ] {
            assert!(matches!(config.set(key, value), Err(ConfigError::BadValue { .. })), "{key}={value}");
        }
    }

    #[test]
    fn a_name_and_an_automatic_id_require_each_other() {
        let mut config = config();
        for (key, value, fits) in [
            ("name", "shop-2", false),
            ("id", "auto", true),
            ("initial_members", "shop-2=a:1", true),
            ("id", "3", false),
        ] {
            config.set(key, value).unwrap();
            assert_eq!(config.check().is_ok(), fits, "{key}={value}");
        }
        assert!(Config::new("cluster", 0, "data", "127.0.0.1:0").check().is_err());

        for (key, value) in [
            ("id", "0"),
            ("name", "7"),
            ("initial_members", ""),
            ("initial_members", "a:1"),
            ("initial_members", "a=b"),
            ("initial_members", "a=b:1,"),
        ] {
            assert!(matches!(config.set(key, value), Err(ConfigError::BadValue { .. })), "{key}={value}");
        }
    }

    #[test]
    fn relative_names_are_resolved_when_they_are_set() {
        let here = std::env::current_dir().unwrap();
        assert_eq!(config().data_dir, here.join("data"));
        for key in ["secret_file", "tls_ca", "tls_certificate", "tls_key"] {
            let (mut relative, mut absolute) = (config(), config());
            relative.set(key, "folder/file").unwrap();
            absolute.set(key, here.join("folder/file").to_str().unwrap()).unwrap();
            assert_eq!(relative, absolute, "{key}");
            assert!(matches!(relative.set(key, ""), Err(ConfigError::BadValue { .. })));
        }
    }

    #[test]
    fn plaintext_is_limited_to_loopback_by_default() {
        let mut config = config();
        let [near, near_in_v6, mapped, far] = ["127.3.2.1:1", "[::1]:1", "[::ffff:127.0.0.1]:1", "10.0.0.1:1"]
            .map(|address| address.parse::<std::net::SocketAddr>().unwrap());
        for address in [near, near_in_v6, mapped] {
            assert!(config.plaintext.allows(&address), "{address}");
        }
        assert!(!config.plaintext.allows(&far));
        config.set("plaintext", "anywhere").unwrap();
        assert!(config.plaintext.allows(&far));
    }

    #[test]
    fn credentials_and_plaintext_must_be_consistent() {
        let secret = generate_secret().unwrap();
        for (plaintext, has_secret, is_allowed) in [
            ("loopback", false, true),
            ("loopback", true, true),
            ("anywhere", false, true),
            ("anywhere", true, false),
            ("migrate", false, false),
            ("migrate", true, true),
        ] {
            let mut config = config();
            config.set("plaintext", plaintext).unwrap();
            if has_secret {
                config.set("secret", &secret).unwrap();
            }
            assert_eq!(config.check().is_ok(), is_allowed, "{plaintext} {has_secret}");
        }
    }

    #[test]
    fn secrets_are_redacted_in_debug_output_and_errors() {
        let mut config = config();
        let secret = generate_secret().unwrap();
        config.set("secret", &secret).unwrap();
        assert!(!format!("{config:?}").contains(&secret[20..40]));
        let refused = config.set("secret", &secret[..secret.len() - 1]).expect_err("a character is missing");
        assert!(!format!("{refused} {refused:?}").contains(&secret[20..40]), "{refused}");
    }

    #[test]
    fn a_misplaced_secret_is_redacted() {
        let secret = generate_secret().unwrap();
        let key = "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIGFiY2RlZmdoaWprbG1u\n";
        for (text, part) in [(&*secret, &secret[30..50]), (&secret[20..], &secret[30..50]), (key, "MC4CAQAwBQ")] {
            let set = |name: &str, value: &str| {
                let mut config = config();
                let refused = config.set(name, value).err();
                let unread = load_credentials(&config.sources, &config.owner()).err();
                let message = refused.as_ref().map(ToString::to_string).unwrap_or_default();
                format!("{refused:?} {unread:?} {config:?} {message}")
            };

            for name in table::names().into_iter().chain(["peer.2", "no_such_setting"]) {
                assert!(!set(name, text).contains(part), "{name}: {}", set(name, text));
            }
            assert!(!set(text, "1").contains(part), "{}", set(text, "1"));
            let refused = Config::new("cluster", 1, "data", text).check().unwrap_err();
            assert!(!refused.to_string().contains(part), "{refused}");
        }
    }

    #[test]
    fn the_queue_must_hold_the_largest_entry() {
        let mut config = config();
        config.set("max_entry_bytes", "67108864").unwrap();
        for (key, too_little, least) in
            [("queue_bytes", "67108864", "67112960"), ("uncommitted_bytes", "67108863", "67108864")]
        {
            config.set(key, too_little).unwrap();
            let refused = config.check().expect_err("the limit is too low").to_string();
            assert!(refused.contains(key) && refused.contains(least), "{refused}");
            config.set(key, least).unwrap();
        }
        config.check().unwrap();
    }

    #[test]
    fn an_election_timeout_under_three_heartbeats_is_rejected() {
        let mut config = config();
        config.check().unwrap();
        config.set("heartbeat_ms", "101").unwrap();
        assert!(matches!(config.check(), Err(ConfigError::Conflict { .. })));
    }

    #[test]
    fn a_server_with_credentials_has_no_open_port_unless_it_asks_for_one() {
        let check = |settings: &[(&str, &str)]| {
            let mut config = Config::new("shop", 1, "data", "127.0.0.1:7100");
            for (key, value) in [("client_listen", "127.0.0.1:7200")].iter().chain(settings) {
                config.set(key, value).unwrap();
            }
            config.check().map_err(|error| error.to_string())
        };
        let (peers, clients) = (("secret_file", "cluster.secret"), ("client_secret_file", "clients.secret"));

        assert!(check(&[peers]).unwrap_err().contains("client_secret_file"));
        assert!(check(&[clients]).unwrap_err().contains("peer port"));
        for allowed in [
            &[][..],
            &[peers, clients],
            &[peers, ("client_plaintext", "anywhere")],
            &[clients, ("plaintext", "anywhere")],
        ] {
            assert_eq!(check(allowed), Ok(()));
        }
    }
}
