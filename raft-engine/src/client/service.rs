//! The port of a service, and its streams. The crate's root describes them, in its module `service`.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::types::Subject;

use crate::api::server::Server;
pub use crate::callback::is_in_callback;
use crate::config::{ConfigError, check_encryption, cluster_id, load_credentials, set_encryption};
use crate::error::OpenError;
use crate::net::line::{Deadline, Failure, Line};
use crate::net::plaintext::Plaintext;
use crate::net::tls::{self, Owner, Sources, Update, Watch};
use crate::os::forks::Unshared;
use crate::os::sync::{Mutex, lock};
pub use crate::os::sys::{boot_time, spawn};

/// The files of the credentials are read again when they are needed, but not more often than this.
const READ_EVERY: Duration = Duration::from_millis(500);

/// What both sides of a service's connections show and trust. By default nothing is encrypted, and connections stay within
/// the machine.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    sources: Sources,
    plaintext: Plaintext,
}

impl Credentials {
    /// Changes one of `secret`, `secret_file`, `tls_ca`, `tls_certificate`, `tls_key`, `tls_identity` and `plaintext`. They have
    /// the values that they have for servers ([`Config::set`](crate::Config::set)), except `migrate`.
    ///
    /// # Errors
    /// There is no such setting, or the value is invalid. Nothing was changed.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        if key == "plaintext" && !["loopback", "anywhere"].contains(&value) {
            return Err(ConfigError::BadValue { key: key.into(), expected: "loopback or anywhere" });
        }
        set_encryption(&mut self.sources, &mut self.plaintext, key, value)
    }

    /// Reads the files. `None` if connections are not encrypted.
    fn load(&self, owner: Owner) -> Result<Option<Arc<Keys>>, ConfigError> {
        check_encryption(&self.sources, self.plaintext)?;
        let Some(loaded) = load_credentials(&self.sources, &owner)? else { return Ok(None) };
        let latest = Arc::new(Mutex::new(loaded.credentials()));
        let for_watch = latest.clone();
        let report = Box::new(move |update| {
            if let Update::Credentials(credentials) = update {
                *lock(&for_watch) = credentials;
            }
        });
        let watch = Watch::new(self.sources.clone(), owner, loaded, report);
        Ok(Some(Arc::new(Keys { watch, latest, fresh_until: Mutex::new(Deadline::after(READ_EVERY)) })))
    }
}

/// Credentials that follow their files.
struct Keys {
    watch: Arc<Watch>,
    latest: Arc<Mutex<Arc<tls::Credentials>>>,
    fresh_until: Mutex<Deadline>,
}

impl Keys {
    fn current(&self) -> Arc<tls::Credentials> {
        let mut fresh_until = lock(&self.fresh_until);
        if fresh_until.left().is_err() {
            *fresh_until = Deadline::after(READ_EVERY);
            drop(fresh_until);
            // If the files cannot be used, the earlier credentials stay.
            let _ = self.watch.reload();
        }
        lock(&self.latest).clone()
    }
}

/// Why a stream cannot be made, or cannot be used any more.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StreamError {
    /// One side does not trust the other, or only one of them encrypts.
    #[error("{0}")]
    Untrusted(String),
    /// The time is over, or the connection failed.
    #[error("{0}")]
    Broken(String),
}

impl From<Failure> for StreamError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Untrusted(reason) | Failure::Foreign(reason) => Self::Untrusted(reason),
            other => Self::Broken(other.to_string()),
        }
    }
}

/// The port of a service on a server.
pub struct Listener {
    listener: Unshared<TcpListener>,
    address: SocketAddr,
    cluster: String,
    keys: Option<Arc<Keys>>,
}

impl Listener {
    /// Listens on `host:port`. Blocks while it reads the files of the credentials, and looks up the name.
    ///
    /// # Errors
    /// The credentials cannot be used, the address is in use, or it would take unencrypted data from other machines.
    pub fn bind(server: &Server, address: &str, credentials: &Credentials) -> Result<Self, OpenError> {
        let cluster = server.shared().cluster.clone();
        let subject = Subject::of_server(server.status().engine.id, server.shared().name);
        let keys = credentials.load(Owner { cluster: cluster.clone(), subject })?;
        let failed = |error: io::Error| OpenError::Listen { address: address.into(), message: error.to_string() };
        let addresses: Vec<_> = address.to_socket_addrs().map_err(failed)?.collect();
        if let Some(open) = addresses.iter().find(|address| keys.is_none() && !credentials.plaintext.allows(address)) {
            let message = format!("listening on {open} would send and accept unencrypted data beyond this machine");
            return Err(ConfigError::Conflict { message }.into());
        }
        let listener = TcpListener::bind(&*addresses).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self { listener: Unshared::new(listener), address, cluster, keys })
    }

    /// The address, with the port that it got if 0 was asked for.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The name of the server's cluster.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Waits for a connection. The other side is not checked yet: [`Stream::receive`] does that before it returns a byte.
    ///
    /// # Errors
    /// The listener was closed, or the system lacks descriptors.
    pub fn accept(&self) -> io::Result<Stream> {
        let (stream, _) = self.listener.accept()?;
        let session = self.keys.as_ref().map(|keys| tls::Session::accept(&keys.current()));
        let line = Line::new(stream, session.transpose().map_err(io::Error::other)?)?;
        Ok(Stream { line, keys: self.keys.clone(), checked_with: Weak::new(), is_of_client: true })
    }

    /// Stops listening, and makes [`Listener::accept`] fail, also on other threads.
    pub fn close(&self) {
        let _ = rustix::net::shutdown(&*self.listener, rustix::net::Shutdown::Both);
    }
}

/// Connects a client to the services of one cluster.
pub struct Dialler {
    keys: Option<Arc<Keys>>,
    plaintext: Plaintext,
}

impl Dialler {
    /// Reads the files of the credentials.
    ///
    /// # Errors
    /// They cannot be used, or no cluster can have this name.
    pub fn new(cluster: &str, credentials: &Credentials) -> Result<Self, ConfigError> {
        cluster_id(cluster)?;
        let keys = credentials.load(Owner { cluster: cluster.into(), subject: Subject::Client })?;
        Ok(Self { keys, plaintext: credentials.plaintext })
    }

    /// Connects to `host:port`, and checks that a server of the cluster answers. Waits.
    ///
    /// # Errors
    /// No server that this client trusts answers in time.
    pub fn dial(&self, address: &str, timeout: Duration) -> Result<Stream, StreamError> {
        let deadline = Deadline::after(timeout);
        let credentials = self.keys.as_ref().map(|keys| keys.current());
        let line = Line::dial(address, credentials.as_deref(), self.plaintext, deadline)?;
        let mut stream = Stream { line, keys: self.keys.clone(), checked_with: Weak::new(), is_of_client: false };
        stream.check(deadline)?;
        Ok(stream)
    }
}

/// A connection between a client and a service. After an error it must not be used again.
pub struct Stream {
    line: Line,
    keys: Option<Arc<Keys>>,
    /// The credentials that trusted the other side last.
    checked_with: Weak<tls::Credentials>,
    /// The other side must be a client; else a server.
    is_of_client: bool,
}

impl Stream {
    /// Sends all of these bytes. Waits.
    ///
    /// # Errors
    /// At least the last byte was not sent.
    pub fn send(&mut self, bytes: Bytes, timeout: Duration) -> Result<(), StreamError> {
        Ok(self.line.write([bytes].into(), Deadline::after(timeout))?)
    }

    /// Waits for the next bytes: 1 to 32 KiB.
    ///
    /// # Errors
    /// None came in time, the stream has ended, or the present credentials do not trust the other side.
    pub fn receive(&mut self, timeout: Duration) -> Result<Bytes, StreamError> {
        let deadline = Deadline::after(timeout);
        loop {
            // The first bytes can come together with the end of the handshake.
            self.line.write([].into(), deadline)?;
            let bytes = self.line.read(deadline)?;
            if !bytes.is_empty() {
                self.check(deadline)?;
                return Ok(bytes);
            }
        }
    }

    /// Whether nothing is to be received now, not even the end of the stream. Never blocks.
    pub fn is_silent(&self) -> bool {
        self.line.is_silent()
    }

    /// With this, another thread can end the stream.
    pub fn interrupter(&self) -> Interrupter {
        Interrupter(Arc::downgrade(&self.line.stream))
    }

    /// Checks the certificate of the other side, unless the present credentials have done so.
    fn check(&mut self, deadline: Deadline) -> Result<(), StreamError> {
        let Some(credentials) = self.keys.as_ref().map(|keys| keys.current()) else { return Ok(()) };
        if self.checked_with.as_ptr() != Arc::as_ptr(&credentials) {
            match (self.line.secure(&credentials, deadline)?, self.is_of_client) {
                (Subject::Client, true) | (Subject::Server(_) | Subject::Named(_), false) => {}
                (named, _) => return Err(StreamError::Untrusted(format!("it shows the certificate of {named}"))),
            }
            self.checked_with = Arc::downgrade(&credentials);
        }
        Ok(())
    }
}

/// Ends a [`Stream`] on which another thread may wait.
pub struct Interrupter(Weak<Unshared<TcpStream>>);

impl Interrupter {
    /// Makes all calls of the stream fail, now and later. Does nothing if it was dropped.
    pub fn interrupt(&self) {
        if let Some(stream) = self.0.upgrade() {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}
