//! The URI that identifies a server in its certificate, such as `raft://CLUSTER/ID`. Instead of the ID, an operator
//! uses the word `operator` and a named server uses its name. A client uses `client/NAME`, or `reader/NAME` if it is
//! read-only, followed by its [`Scope`].

use std::fmt::{self, Write};

use raft_proto::types::{ClientName, GroupId, ServerId, ServerName, Subject};

/// Replaces the server ID in an operator's URI.
const OPERATOR: &str = "operator";
const BACKUP: &str = "operator/backup";
/// Prefixes of the client name in the URIs of regular and read-only clients.
const CLIENT: &str = "client/";
const READER: &str = "reader/";
/// The parts of a [`Scope`].
const GROUPS: &str = "/groups/";
const EXPIRING: &str = "/expiring";
/// Template placeholder for the server ID.
const ID: &str = "{id}";
/// Template placeholder for the name of a named server.
const NAME: &str = "{name}";
/// Template placeholder for the cluster name.
const CLUSTER: &str = "{cluster}";

/// A URI template, in which `{cluster}` stands for the cluster name and `{id}` or `{name}` for the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct UriTemplate(String);

impl Default for UriTemplate {
    fn default() -> Self {
        Self(format!("raft://{CLUSTER}/{ID}"))
    }
}

impl UriTemplate {
    /// Returns the template as written in the setting.
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Parses a template. Returns `None` if it is not a URI, or if the resulting URIs would not identify exactly one
    /// server.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let placeholder = if text.contains(ID) { ID } else { NAME };
        let (before, after) = text.split_once(placeholder)?;
        // An adjacent cluster name or digit could be mistaken for part of the ID.
        let is_apart = |next: Option<char>| next.is_none_or(|next| !next.is_ascii_digit() && !"{}".contains(next));
        let is_one =
            is_apart(before.chars().next_back()) && is_apart(after.chars().next()) && !after.contains(placeholder);
        let plain = text.replace(CLUSTER, "").replace(placeholder, "");
        let is_uri =
            before.contains("://") && plain.bytes().all(|byte| byte.is_ascii_graphic() && !b"{}".contains(&byte));
        (is_one && is_uri).then(|| Self(text.to_owned()))
    }

    /// Instantiates the template for one cluster.
    pub(super) fn of(&self, cluster: &str) -> Uris {
        let (before, after) =
            self.0.split_once(ID).or(self.0.split_once(NAME)).expect("every template has a server placeholder");
        // Other services may have URIs that match a custom template with a word instead of the ID, so such a word is
        // not accepted as a server name. Only this library uses the default template.
        let (has_ids, has_names) = (self.0.contains(ID), self.0.contains(NAME) || *self == Self::default());
        let cluster = percent_encoded(cluster);
        Uris { before: before.replace(CLUSTER, &cluster), after: after.replace(CLUSTER, &cluster), has_ids, has_names }
    }
}

/// The restrictions that follow a client's name in its URI, as in `client/web/groups/1.7/expiring`. They are part of
/// the URI because a server rejects any URI that it does not fully understand, and therefore cannot overlook them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Scope {
    /// The groups that the client may use, or `None` for all groups.
    pub(super) groups: Option<Vec<GroupId>>,
    /// Excludes servers that check a certificate's expiry only during the handshake. It has no other effect.
    pub(super) is_expiring: bool,
}

impl Scope {
    /// Parses a client's name and the scope that follows it.
    fn parse(text: &str) -> Option<(ClientName, Self)> {
        let (text, is_expiring) = text.strip_suffix(EXPIRING).map_or((text, false), |rest| (rest, true));
        let (name, groups) = match text.split_once(GROUPS) {
            Some((name, ids)) => {
                let groups: Option<_> = ids.split('.').map(|id| id.parse().ok().map(GroupId)).collect();
                (name, Some(groups?))
            }
            None => (text, None),
        };
        Some((ClientName::new(name)?, Self { groups, is_expiring }))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(groups) = &self.groups {
            let ids: Vec<_> = groups.iter().map(|group| group.0.to_string()).collect();
            write!(f, "{GROUPS}{}", ids.join("."))?;
        }
        f.write_str(if self.is_expiring { EXPIRING } else { "" })
    }
}

/// The URI pattern for one cluster's servers: the text before and after the ID.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Uris {
    before: String,
    after: String,
    has_ids: bool,
    has_names: bool,
}

impl Uris {
    /// The URI of a server or of an operator.
    pub(super) fn uri(&self, subject: Subject) -> String {
        self.scoped_uri(subject, &Scope::default())
    }

    /// The URI of any subject. Only clients have a scope.
    pub(super) fn scoped_uri(&self, subject: Subject, scope: &Scope) -> String {
        match subject {
            Subject::Server(id) => format!("{}{id}{}", self.before, self.after),
            Subject::Client(name) => format!("{}{CLIENT}{name}{scope}{}", self.before, self.after),
            Subject::Reader(name) => format!("{}{READER}{name}{scope}{}", self.before, self.after),
            Subject::Named(name) => format!("{}{name}{}", self.before, self.after),
            Subject::Backup => format!("{}{BACKUP}{}", self.before, self.after),
            Subject::Operator => format!("{}{OPERATOR}{}", self.before, self.after),
        }
    }

    /// Returns the subject that this URI identifies, and its scope. The URI must match byte for byte.
    pub(super) fn parse(&self, uri: &str) -> Option<(Subject, Scope)> {
        let name;
        let mut scope = Scope::default();
        let subject = match uri.strip_prefix(&*self.before)?.strip_suffix(&*self.after)? {
            OPERATOR => Subject::Operator,
            BACKUP => Subject::Backup,
            client if client.starts_with(CLIENT) => {
                (name, scope) = Scope::parse(&client[CLIENT.len()..])?;
                Subject::Client(name)
            }
            reader if reader.starts_with(READER) => {
                (name, scope) = Scope::parse(&reader[READER.len()..])?;
                Subject::Reader(name)
            }
            server => match ServerName::new(server).filter(|_| self.has_names) {
                Some(name) => Subject::Named(name),
                None => Subject::Server(ServerId(server.parse().ok().filter(|id| *id != 0 && self.has_ids)?)),
            },
        };
        (self.scoped_uri(subject, &scope) == uri).then_some((subject, scope))
    }

    /// Returns the URI pattern in human-readable form.
    pub(super) fn describe(&self) -> String {
        format!("{}{}{}", self.before, if self.has_ids { "ID" } else { "NAME" }, self.after)
    }
}

/// Percent-encodes a name for use in a URI (RFC 3986, section 2.1). Distinct names have distinct encodings.
fn percent_encoded(name: &str) -> String {
    let mut encoded = String::with_capacity(name.len());
    for byte in name.bytes() {
        match byte {
            b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'-' | b'.' | b'_' | b'~' => encoded.push(char::from(byte)),
            _ => write!(encoded, "%{byte:02X}").expect("writing to a String cannot fail"),
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Uris {
        fn subject(&self, uri: &str) -> Option<Subject> {
            self.parse(uri).map(|(subject, _)| subject)
        }
    }

    #[test]
    fn a_scope_is_understood_completely_or_rejected() {
        let (uris, web) = (UriTemplate::default().of("shop"), ClientName::new("web").unwrap());
        let scope = Scope { groups: Some(vec![GroupId(1), GroupId(7)]), is_expiring: true };
        assert_eq!(uris.parse("raft://shop/reader/web/groups/1.7/expiring"), Some((Subject::Reader(web), scope)));
        assert_eq!(uris.parse("raft://shop/client/web"), Some((Subject::Client(web), Scope::default())));

        for wrong in ["groups", "groups/", "groups/1.", "groups/01", "groups/1,2", "expiring/groups/1", "keys/a"] {
            assert_eq!(uris.parse(&format!("raft://shop/client/web/{wrong}")), None, "{wrong}");
        }
        for wrong in ["operator/groups/1", "operator/backup/groups/1", "1/groups/1", "shop-2/expiring"] {
            assert_eq!(uris.parse(&format!("raft://shop/{wrong}")), None, "{wrong}");
        }
    }

    #[test]
    fn a_uri_names_one_server_of_one_cluster() {
        let uris = UriTemplate::default().of("my shop/1");
        let server = |id| Subject::Server(ServerId(id));
        assert_eq!(uris.uri(server(12)), "raft://my%20shop%2F1/12");
        assert_eq!(uris.subject("raft://my%20shop%2F1/12"), Some(server(12)));
        assert_eq!(uris.uri(Subject::Operator), "raft://my%20shop%2F1/operator");
        assert_eq!(uris.subject("raft://my%20shop%2F1/operator"), Some(Subject::Operator));

        for wrong in [
            "raft://my%20shop%2F1/",
            "raft://my%20shop%2F1/0",
            "raft://my%20shop%2F1/012",
            "raft://my%20shop%2F1/+12",
            "raft://my%20shop%2F1/12/",
            "raft://my%20shop%2f1/12",
            "raft://other/12",
            "RAFT://my%20shop%2F1/12",
            "raft://my%20shop%2F1/Operator",
            "raft://my%20shop%2F1/operator/",
            "raft://other/operator",
            "",
        ] {
            assert_eq!(uris.subject(wrong), None, "{wrong}");
        }

        let spiffe = UriTemplate::parse("spiffe://example.org/{cluster}/raft-{id}/server").unwrap().of("shop");
        assert_eq!(spiffe.subject("spiffe://example.org/shop/raft-3/server"), Some(server(3)));
        assert_eq!(spiffe.subject("spiffe://example.org/shop/raft-3"), None);
        assert_eq!(spiffe.subject("spiffe://example.org/shop/raft-operator/server"), Some(Subject::Operator));
    }

    #[test]
    fn a_template_accepts_ids_or_names_according_to_its_placeholder() {
        let (named, numbered) = (Subject::Named(ServerName::new("shop-2").unwrap()), Subject::Server(ServerId(2)));
        for (template, admits) in
            [("raft://{cluster}/{id}", [true, true]), ("a://b/{id}", [false, true]), ("a://b/{name}", [true, false])]
        {
            let uris = UriTemplate::parse(template).unwrap().of("shop");
            assert_eq!(
                [named, numbered].map(|subject| uris.subject(&uris.uri(subject)) == Some(subject)),
                admits,
                "{template}"
            );
            assert_eq!(uris.subject(&uris.uri(Subject::Operator)), Some(Subject::Operator));
        }
    }

    #[test]
    fn a_template_must_name_exactly_one_server() {
        for wrong in [
            "raft://{cluster}",
            "raft://{cluster}{id}",
            "raft://{id}{cluster}",
            "raft://{cluster}/1{id}",
            "raft://{cluster}/{id}/{id}",
            "{cluster}/{id}",
            "raft://{cluster}/{id}/a b",
            "raft://{name}/{id}",
            "",
        ] {
            assert_eq!(UriTemplate::parse(wrong), None, "{wrong}");
        }
        UriTemplate::parse("spiffe://example.org/{id}").unwrap();
    }
}
