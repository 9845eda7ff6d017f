//! Executes MessageGroup: applies several messages of one shard in order, with one log entry and one acknowledgement.

use crate::{
    Effects, Rejection, Reply, Stamp, State, apply,
    command::{AdmissionClass, CommandBehavior, CommandProperties, behavior},
    internal::{MessageGroup, command::Kind},
};

impl CommandBehavior for MessageGroup {
    /// Later messages of the same source shard depend on this group, so no command may overtake it. The group has the
    /// admission class `Removal`, which an overloaded shard refuses last, because the source has accepted the work.
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("MessageGroup", AdmissionClass::Removal)
    }

    fn records(&self, state: &State, _tenant: &str, claims_before: usize) -> Vec<Vec<u8>> {
        kinds(self).flat_map(|(tenant, kind)| behavior(kind).records(state, tenant, claims_before)).collect()
    }

    fn fed_queues<'a>(&'a self, state: &'a State, _tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        kinds(self).flat_map(|(tenant, kind)| behavior(kind).fed_queues(state, tenant)).collect()
    }

    /// Applies each message as if it had come alone.
    ///
    /// # Errors
    /// Messages are only rejected if stored data are damaged, and then the shard stops.
    fn apply(
        &self,
        state: &mut State,
        stamp: &Stamp,
        _tenant: &str,
        effects: &mut Effects,
    ) -> Result<Reply, Rejection> {
        self.messages.iter().try_for_each(|message| apply::execute(state, stamp, message, effects).map(drop))?;
        Ok(Reply::Done)
    }
}

/// Returns tenant and kind of each message.
fn kinds(group: &MessageGroup) -> impl Iterator<Item = (&str, &Kind)> {
    group.messages.iter().filter_map(|message| Some((message.tenant.as_str(), message.kind.as_ref()?)))
}
