//! Converts the status of shard groups, and changes of their members, between Rust and Python.

use pyo3::{
    exceptions::PyValueError,
    prelude::*,
    types::{PyDict, PyFrozenSet},
};

use lh_core::ports::{GroupStatus, MemberChange, supported_machine_version};

use crate::named_tuples::{NamedTuple, named_tuple};

/// Module of Python's `GroupStatus` and `PeerProgress`.
const GROUPS: &str = "littlehorse._server.cluster.membership.groups";

/// Returns the latest machine version that this program supports; see `lh_machine::MachineVersion`.
#[pyfunction]
#[pyo3(signature = (/))]
pub fn machine_version() -> u32 {
    supported_machine_version()
}

/// Converts the status of a shard's group to Python's `GroupStatus`.
pub fn group_status(py: Python<'_>, shard: u32, group: GroupStatus) -> PyResult<NamedTuple<'_>> {
    let progress = PyDict::new(py);
    for peer in group.progress {
        let converted = named_tuple!(
            py,
            GROUPS,
            PeerProgress {
                matched: peer.matched,
                is_active: peer.recent_active,
                needs_data_copy: peer.needs_data_copy
            }
        );
        progress.set_item(peer.id, converted?)?;
    }
    named_tuple!(
        py,
        GROUPS,
        GroupStatus {
            shard,
            leader: group.leader,
            term: group.term,
            voters: PyFrozenSet::new(py, group.voters)?,
            learners: PyFrozenSet::new(py, group.learners)?,
            is_changing: group.is_changing,
            applied_index: group.applied_index,
            last_index: group.last_index,
            progress,
            needs_data_copy: group.needs_data_copy
        }
    )
}

/// Parses the new role of a server: "voter", "learner", "replica" (a learner with a new copy) or "removed".
pub fn parse_member_change((role, server): &(String, u64)) -> PyResult<MemberChange> {
    match role.as_str() {
        "voter" => Ok(MemberChange::AddVoter(*server)),
        "learner" => Ok(MemberChange::AddLearner(*server)),
        "replica" => Ok(MemberChange::AddReplica(*server)),
        "removed" => Ok(MemberChange::Remove(*server)),
        other => Err(PyValueError::new_err(format!("a server cannot become {other:?}"))),
    }
}
