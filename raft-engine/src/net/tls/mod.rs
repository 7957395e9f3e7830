//! TLS between servers: what a server shows, what it trusts, and the sessions on its connections.
//!
//! There is one mechanism. Both sides of a connection show a certificate, and its URI says which server it is. The
//! certificates come from files, or every server makes its own one from the secret of the cluster.
//!
//! This folder touches files and the clock (certificates expire). It knows no sockets and no frames.

mod credentials;
mod explain;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod identity;
mod secret;
mod sources;
mod stream;
#[cfg(test)]
mod tests;
mod verify;
mod watch;

use raft_proto::types::{ClientName, ClusterId, Subject};

pub(crate) use self::credentials::{Credentials, Owner};
pub(crate) use self::identity::UriTemplate;
use self::secret::Secret;
pub(crate) use self::secret::may_hold_secret;
pub(crate) use self::sources::Sources;
pub(crate) use self::stream::{Session, TLS_RECORDS, advance};
pub(crate) use self::watch::{Loaded, Update, Watch};

/// Makes a secret for a new cluster: the value of the setting `secret`, or the content of a `secret_file`. Keep it as
/// you would keep a private key: every holder can pose as every member.
///
/// # Errors
/// The system has no random numbers.
pub fn generate_secret() -> std::io::Result<String> {
    Ok(Secret::generate().map_err(|error| std::io::Error::other(error.to_string()))?.reveal())
}

/// Makes the credentials of a client: the content of its `credentials_file`. `secrets` is the content of the members'
/// `client_secret_file`. The client gets this name, and may only query if it `is_read_only`. It cannot make other credentials from
/// these, nor pose as a member. They last as long as the members trust the first secret. Keep them as a private key.
///
/// # Errors
/// Says which argument is invalid. The secret is not repeated.
pub fn issue_credentials(cluster: &str, secrets: &str, name: &str, is_read_only: bool) -> Result<String, String> {
    ClusterId::new(cluster).ok_or_else(|| format!("the cluster's name must have {}", ClusterId::FORM))?;
    let name = ClientName::new(name).ok_or_else(|| format!("a client has {}", ClientName::FORM))?;
    let subject = if is_read_only { Subject::Reader(name) } else { Subject::Client(name) };
    credentials::issue(secrets.as_bytes(), &Owner { cluster: cluster.into(), subject })
        .map_err(|error| format!("the secret: {error}"))
}
