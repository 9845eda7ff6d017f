//! Executes InstallDefinitions: gives a new run shard the definitions of another one.

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal::InstallDefinitions,
    state::Definitions,
    version::TREE_MOVES,
};

impl CommandBehavior for InstallDefinitions {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("InstallDefinitions", AdmissionClass::Removal).deferrable()
    }

    /// Replaces all definitions, unless the metadata group has sent later ones already.
    fn apply(
        &self,
        state: &mut State,
        stamp: &Stamp,
        _tenant: &str,
        _effects: &mut Effects,
    ) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(TREE_MOVES) {
            return Err(empty_command());
        }
        if self.sequence <= state.applied.definitions_sequence {
            return Ok(Reply::Done);
        }
        let mut definitions = Definitions::default();
        for record in &self.records {
            let loaded = definitions.load(&record.key[1..], &record.value);
            loaded.map_err(|corrupt| Rejection::new(RejectionCode::Internal, corrupt.0))?;
        }
        state.definitions = definitions;
        state.applied.definitions_sequence = self.sequence;
        let stored = self.records.iter().map(|record| (record.key.clone(), Some(record.value.clone())));
        state.pending_writes.extend(self.deleted_keys.iter().map(|key| (key.clone(), None)).chain(stored));
        Ok(Reply::Done)
    }
}
