//! The fields that were added to status and reports after version 2 of the protocol.
//!
//! The encoding of a reply never changes. A new field is marked `#[serde(skip)]` and gets one line here, which
//! sends it by name after the reply. A reader ignores the names that it does not know and the values that it cannot
//! decode, such as a new variant. A field keeps its default if the server is too old to send it, so that default must
//! mean *unknown*.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::OperatorAnswer;
use super::wire::{End, Greeting, Reply, View};
use crate::codec;

/// A frame that a server sends.
pub(crate) trait Extensible: Serialize + DeserializeOwned {
    /// Passes each added field to `fields`, for both writing and reading. A name is never reused, and keeps its type.
    /// In a list, pass the field of every element under the same name.
    fn visit(&mut self, fields: &mut impl Fields);
}

impl Extensible for Greeting {
    fn visit(&mut self, fields: &mut impl Fields) {
        if let Self::Welcome { view: Some(view), .. } = self {
            visit_view(view, fields);
        }
    }
}

impl Extensible for Reply {
    fn visit(&mut self, fields: &mut impl Fields) {
        match self {
            Self::View(view) => visit_view(view, fields),
            Self::Answer { end: End::Operated(answer), .. } => visit_answer(answer, fields),
            Self::Answer { .. } | Self::Busy => {}
        }
    }
}

fn visit_view(view: &mut View, fields: &mut impl Fields) {
    fields.field("ancestry", &mut view.ancestry);
}

fn visit_answer(answer: &mut OperatorAnswer, fields: &mut impl Fields) {
    if let OperatorAnswer::GroupStatus(status) = answer {
        fields.field("awaits_init", &mut status.awaits_init);
        fields.field("application_problem", &mut status.application_problem);
        fields.field("may_have_old_holders", &mut status.may_have_old_holders);
        fields.field("automatic_checks", &mut status.automatic_checks);
    }
    if let OperatorAnswer::Health(health) = answer {
        fields.field("certificates_due", &mut health.certificates_due);
    }
    if let OperatorAnswer::Held { is_unconfirmed, .. } = answer {
        fields.field("is_unconfirmed", is_unconfirmed);
    }
    if let OperatorAnswer::ServerStatus { groups, .. } = answer {
        for group in groups {
            fields.field("automatic_checks", &mut group.automatic_checks);
        }
    }
}

/// The encoded values of each added field, in the order in which they were visited.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Additions(BTreeMap<String, VecDeque<Bytes>>);

impl Additions {
    /// Collects the added fields of a frame.
    pub(super) fn of(frame: &mut impl Extensible) -> Self {
        let mut writer = Writer(Self::default());
        frame.visit(&mut writer);
        writer.0
    }

    /// Sets the added fields of a frame.
    pub(super) fn add_to(self, frame: &mut impl Extensible) {
        frame.visit(&mut Reader(self));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Writes or reads added fields.
pub(crate) trait Fields {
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
