//! Transactions. Everything that can fail comes before the first write, so a transaction is applied whole or not at all.

use super::{State, Stored, cost_bytes};
use crate::error::Error;
use crate::keys::{Answer, Item, Step, check_steps};

impl State {
    /// Checks the conditions, and does the reads. They may have `limit_bytes`.
    pub(crate) fn read(&self, steps: &[Step], limit_bytes: usize) -> Result<Answer, Error> {
        for (position, step) in (0..).zip(steps) {
            if let Some(message) = self.objection(step) {
                return Err(Error::Condition { step: position, message });
            }
        }
        let (mut items, mut bytes) = (Vec::new(), 0);
        let mut add = |(key, stored): (&String, &Stored)| {
            bytes += Item::cost_of(key, &stored.value);
            if bytes > limit_bytes {
                return Err(Error::TooLarge(format!("the transaction reads more than {limit_bytes} bytes: read less")));
            }
            items.push(stored.item(key));
            Ok(())
        };
        for step in steps {
            match step {
                Step::Get { key } => self.keys.get_key_value(key).into_iter().try_for_each(&mut add)?,
                Step::List { prefix } => self.with_prefix(prefix).try_for_each(&mut add)?,
                _ => {}
            }
        }
        Ok(Answer { revision: self.revision, items })
    }

    pub(super) fn transact(&mut self, steps: Vec<Step>, state_bytes: u64) -> Result<Answer, Error> {
        check_steps(&steps)?;
        // The longest value can always be read, although its item costs more than the step that put it.
        let answer = self.read(&steps, Step::MAX_TRANSACTION_BYTES + Item::cost_of("", &[]))?;
        self.check_writes(&steps, state_bytes)?;
        for step in steps {
            match step {
                Step::Put { key, value, lease } => self.put(key, value, lease, false),
                Step::Delete { key } => self.delete(&key),
                Step::DeletePrefix { prefix } => {
                    let keys: Vec<_> = self.with_prefix(&prefix).map(|(key, _)| key.clone()).collect();
                    keys.iter().for_each(|key| self.delete(key));
                }
                _ => {}
            }
        }
        Ok(answer)
    }

    /// Why this step is a condition that does not hold.
    fn objection(&self, step: &Step) -> Option<String> {
        let missing = |key| Some(format!("{key:?} does not exist"));
        match step {
            Step::IfRevision { key, revision } => match self.keys.get(key) {
                None if *revision == 0 => None,
                None => missing(key),
                Some(stored) if stored.revision == *revision => None,
                Some(stored) if *revision == 0 => Some(format!("{key:?} exists, with revision {}", stored.revision)),
                Some(stored) => Some(format!("{key:?} has revision {}, and not {revision}", stored.revision)),
            },
            Step::IfExists { key } | Step::IfValue { key, .. } if !self.keys.contains_key(key) => missing(key),
            Step::IfValue { key, value } if self.keys[key].value != value => Some(format!("{key:?} has another value")),
            Step::IfLease { lease } if !self.leases.contains_key(lease) => Some(format!("lease {lease} has ended")),
            _ => None,
        }
    }

    fn check_writes(&self, steps: &[Step], state_bytes: u64) -> Result<(), Error> {
        let (mut added_bytes, mut replaced_bytes) = (0, 0);
        for step in steps {
            match step {
                Step::Put { key, value, lease } => {
                    if *lease != 0 && !self.leases.contains_key(lease) {
                        return Err(Error::LeaseEnded(*lease));
                    }
                    added_bytes += cost_bytes(key, value, *lease);
                    if let Some(stored) = self.keys.get(key) {
                        refuse_office((key, stored))?;
                        replaced_bytes += cost_bytes(key, &stored.value, stored.lease);
                    }
                }
                Step::Delete { key } => self.keys.get_key_value(key).into_iter().try_for_each(refuse_office)?,
                Step::DeletePrefix { prefix } => self.with_prefix(prefix).try_for_each(refuse_office)?,
                _ => {}
            }
        }
        self.check_room(added_bytes.saturating_sub(replaced_bytes), state_bytes)
    }
}

/// The holder of an office relies on it until its deadline. So no transaction changes its key.
fn refuse_office((key, stored): (&String, &Stored)) -> Result<(), Error> {
    if !stored.is_office {
        return Ok(());
    }
    let token = stored.lease;
    Err(Error::Held(format!("{key:?} is an office, held with token {token}: only the end of that lease changes it")))
}
