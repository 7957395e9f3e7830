//! A batch that a host applies on a thread of its own, while the server goes on.

/// The engine's work for a batch that a host took with [`StateMachine::hand_over`](super::state_machine::StateMachine::hand_over).
///
/// A server waits for it when it closes. Dropping it is the same as [`WorkItem::complete`].
pub struct WorkItem(Option<Box<dyn FnOnce() + Send>>);

/// What [`StateMachine::hand_over`](super::state_machine::StateMachine::hand_over) returns. The engine calls it at once.
pub type WorkHandler = Box<dyn FnOnce(WorkItem) + Send>;

impl WorkItem {
    pub(crate) fn new(rest: impl FnOnce() + Send + 'static) -> Self {
        Self(Some(Box::new(rest)))
    }

    /// The commands are applied: takes their results with [`StateMachine::apply`](super::state_machine::StateMachine::apply), and ends
    /// the requests in the batch. This thread may also hand over the next batch.
    pub fn complete(self) {
        drop(self);
    }
}

impl Drop for WorkItem {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|rest| rest());
    }
}
