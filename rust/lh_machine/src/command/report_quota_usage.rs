//! Executes ReportQuotaUsage: adds the requests that a server has received under
//! quotas to the current minute (07/Q-11).

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal::ReportQuotaUsage,
    pb,
    version::QUOTA_USAGE,
};

impl CommandBehavior for ReportQuotaUsage {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("QuotaUse", AdmissionClass::ExistingWork)
    }

    /// Adds a server's report on the quotas of a tenant. Replies with the usage that all servers have reported in this
    /// minute.
    fn apply(
        &self,
        state: &mut State,
        stamp: &Stamp,
        tenant: &str,
        _effects: &mut Effects,
    ) -> Result<Reply, Rejection> {
        // Older machine versions decode this command as an empty one.
        if MachineVersion::from_stamp(stamp).is_before(QUOTA_USAGE) {
            return Err(empty_command());
        }
        let parts = self.parts.iter().filter_map(|part| Some((part.quota_id.as_ref()?, part.usage?)));
        let windows = parts.map(|(id, usage)| state.metrics.use_quota(tenant, id, usage, stamp.now_ms)).collect();
        Ok(Reply::QuotaUse(Box::new(pb::MetricsList { windows })))
    }
}
