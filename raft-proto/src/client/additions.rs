//! The fields that were added to status and reports after version 2 of the protocol.
//!
//! The encoding of a reply never changes. A new field is marked `#[serde(skip)]` and gets one line in [`visit`], which
//! sends it by name after the reply. A reader ignores the names that it does not know and the values that it cannot
//! decode, such as a new variant. A field keeps its default if the server is too old to send it, so that default must
//! mean *unknown*.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::OperatorAnswer;
use super::wire::{End, Reply};
use crate::codec;

/// Passes each added field of a reply to `fields`, for both writing and reading. A name is never reused, and keeps its
/// type. In a list, pass the field of every element under the same name.
fn visit(reply: &mut Reply, fields: &mut impl Fields) {
    let Reply::Answer { end: End::Operated(answer), .. } = reply else { return };
    if let OperatorAnswer::GroupStatus(status) = &mut **answer {
        fields.field("may_have_old_holders", &mut status.may_have_old_holders);
        fields.field("automatic_checks", &mut status.automatic_checks);
    }
    if let OperatorAnswer::Held { is_unconfirmed, .. } = &mut **answer {
        fields.field("is_unconfirmed", is_unconfirmed);
    }
    if let OperatorAnswer::ServerStatus { groups, .. } = &mut **answer {
        for group in groups {
            fields.field("automatic_checks", &mut group.automatic_checks);
        }
    }
}

/// The encoded values of each added field, in the order in which they were visited.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Additions(BTreeMap<String, VecDeque<Bytes>>);

impl Additions {
    /// Collects the added fields of a reply.
    pub(super) fn of(reply: &mut Reply) -> Self {
        let mut writer = Writer(Self::default());
        visit(reply, &mut writer);
        writer.0
    }

    /// Sets the added fields of a reply.
    pub(super) fn add_to(self, reply: &mut Reply) {
        visit(reply, &mut Reader(self));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

trait Fields {
    fn field<T: Serialize + DeserializeOwned>(&mut self, name: &str, value: &mut T);
}

struct Writer(Additions);

impl Fields for Writer {
    fn field<T: Serialize>(&mut self, name: &str, value: &mut T) {
        self.0.0.entry(name.into()).or_default().push_back(codec::encode(value).into());
    }
}

struct Reader(Additions);

impl Fields for Reader {
    fn field<T: DeserializeOwned>(&mut self, name: &str, value: &mut T) {
        let encoded = self.0.0.get_mut(name).and_then(VecDeque::pop_front);
        if let Some(decoded) = encoded.and_then(|encoded| codec::decode(&encoded).ok()) {
            *value = decoded;
        }
    }
}
