//! Decides who may hold and answer a signed form (06/E-4701 to E-4703).
//!
//! The NodeRuns are the only record of who has signed, so rescues and reruns keep exactly the signatures of the answers
//! that they keep. `python/littlehorse/definitions/signers.py` has the same rules for inboxes and tests.

use super::assign::Assignee;
use crate::{
    Rejection, RejectionCode,
    admin::SigningRules,
    internal::{NodeRecord, Signing},
    pb::UserTaskRunStatus,
    run::{NodeRunRef, Run},
};

/// Name of a caller without an identity.
const ANONYMOUS: &str = "anonymous";

/// A name that is normalised for a case-insensitive comparison.
struct Person {
    account: String,
    mail_domain: Option<String>,
}

impl Person {
    fn from_name(name: &str) -> Self {
        // The round trip unites letters with several lower cases, such as ß and ss.
        let folded = name.trim().to_lowercase().to_uppercase().to_lowercase().replace("i\u{307}", "i");
        let address = folded.rsplit_once('\\').map_or(folded.as_str(), |(_windows_domain, rest)| rest);
        let address = address.trim_start_matches('@');
        match address.split_once('@') {
            Some((account, domain)) => Self { account: account.to_owned(), mail_domain: Some(domain.to_owned()) },
            None => Self { account: address.to_owned(), mail_domain: None },
        }
    }

    fn has_name(&self, name: &str) -> bool {
        let other = Self::from_name(name);
        let domains = self.mail_domain.as_ref().zip(other.mail_domain.as_ref());
        self.account == other.account && domains.is_none_or(|(own, given)| own == given)
    }
}

/// Returns the rules and the signature of a NodeRun; `None` unless it is a signed form.
pub fn signing(run: &Run, node_ref: NodeRunRef) -> Option<&Signing> {
    run.nodes.get(&node_ref)?.signing.as_deref()
}

fn rules_of(record: &NodeRecord) -> Option<&SigningRules> {
    record.signing.as_deref()?.rules.as_ref()
}

/// Returns whether other forms depend on the signature of a NodeRun, which must then stay in the record of its run.
pub fn restricts_other_forms(record: &NodeRecord) -> bool {
    let signature = record.signing.as_deref().and_then(|signing| signing.signature.as_ref());
    signature.is_some_and(|signature| !signature.distinct.is_empty())
}

/// Returns why a person may not hold or answer a form.
fn refusal(run: &Run, node_ref: NodeRunRef, rules: &SigningRules, name: &str) -> Option<String> {
    let person = Person::from_name(name);
    if person.account.is_empty() || person.account == ANONYMOUS {
        return Some("This form needs an answer from a known person.".to_owned());
    }
    if rules.excluded.iter().any(|excluded| person.has_name(excluded)) {
        return Some(format!("{name} is excluded from this form."));
    }
    if rules.distinct.is_empty() {
        return None;
    }
    let is_related = |record: &NodeRecord| rules_of(record).is_some_and(|other| other.distinct == rules.distinct);
    for (_, record) in run.nodes.iter().filter(|(at, record)| **at != node_ref && is_related(record)) {
        let signature = record.signing.iter().flat_map(|signing| &signing.signature);
        let mut signers = signature.flat_map(|signature| [&signature.user, &signature.actor]);
        if signers.any(|signer| person.has_name(signer) && !rules.earlier_signers.contains(signer)) {
            return Some(format!("{name} has answered a related form, so this form needs another person."));
        }
        let held = record.user_task_run.as_deref().filter(|task| task.status() == UserTaskRunStatus::Assigned);
        if held.is_some_and(|task| person.has_name(task.user_id())) {
            return Some(format!("{name} is assigned to a related form, so this form needs another person."));
        }
    }
    None
}

/// Checks a user, and the caller that acts on behalf of that user unless `actor` is empty.
///
/// # Errors
/// `PERMISSION_DENIED` if the form is signed, and is not for both of them.
pub fn require_eligible(run: &Run, node_ref: NodeRunRef, user: &str, actor: &str) -> Result<(), Rejection> {
    let Some(rules) = run.nodes.get(&node_ref).and_then(|record| rules_of(record)) else { return Ok(()) };
    let mut names = std::iter::once(user).chain((!actor.is_empty()).then_some(actor));
    let reason = names.find_map(|name| refusal(run, node_ref, rules, name));
    reason.map_or(Ok(()), |reason| Err(Rejection::new(RejectionCode::PermissionDenied, reason)))
}

/// Returns an assignment that the server makes by itself, with only the group if its user may not answer.
///
/// # Errors
/// The user may not answer, and there is no group.
pub(super) fn eligible_owner(run: &Run, node_ref: NodeRunRef, owner: &Assignee) -> Result<Assignee, Rejection> {
    match owner.user_id.as_deref().map_or(Ok(()), |user| require_eligible(run, node_ref, user, "")) {
        Ok(()) => Ok(owner.clone()),
        Err(_) if owner.user_group.is_some() => Ok(Assignee { user_id: None, user_group: owner.user_group.clone() }),
        Err(rejection) => Err(rejection),
    }
}
