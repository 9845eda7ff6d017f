//! Decides who may hold and answer a signed form (06/E-4701 to E-4703, E-5700, E-5701).
//!
//! A *signed form* is a user task with `SigningRules`. The rules exclude certain people, and forms with the same
//! `distinct` name are *related*: each needs a different person. People are compared by name, and also by *account*
//! (the issuer and subject of their token), because a name can change.
//!
//! The NodeRuns are the only record of who has signed, so rescues and reruns keep exactly the signatures of the answers
//! that they keep. `python/littlehorse/_definitions/signers.py` has the same rules for inboxes and tests.

use super::{
    assign::Assignee,
    capacities::{self, Candidate, Matter},
};
use crate::{
    Rejection, RejectionCode,
    admin::{Account, DeclaredValue, FormSignature, GivenSignature, SigningRules},
    internal::{NodeRecord, ShownValues, Signing},
    pb::UserTaskRunStatus,
    run::{
        NodeRunRef, Run,
        history::{shown_values, signed_values},
    },
    signatures::{coverage, kept},
    state::Context,
    version::{DECLARED_VALUES, DEPUTIES, LASTING_SIGNATURES, SIGNED_VALUES, WATCHED_VALUES},
};

/// Name of a caller without an identity.
const ANONYMOUS: &str = "anonymous";

/// A name that is normalised for a case-insensitive comparison.
pub(super) struct Person {
    account: String,
    mail_domain: Option<String>,
}

impl Person {
    pub(super) fn from_name(name: &str) -> Self {
        // The round trip unites letters with several lower cases, such as ß and ss.
        let folded = name.trim().to_lowercase().to_uppercase().to_lowercase().replace("i\u{307}", "i");
        let address = folded.rsplit_once('\\').map_or(folded.as_str(), |(_windows_domain, rest)| rest);
        let address = address.trim_start_matches('@');
        match address.split_once('@') {
            Some((account, domain)) => Self { account: account.to_owned(), mail_domain: Some(domain.to_owned()) },
            None => Self { account: address.to_owned(), mail_domain: None },
        }
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        let other = Self::from_name(name);
        let domains = self.mail_domain.as_ref().zip(other.mail_domain.as_ref());
        self.account == other.account && domains.is_none_or(|(own, given)| own == given)
    }
}

/// The caller that sends a request for a user.
#[derive(Clone, Copy, Default)]
pub struct RequestSender<'a> {
    /// The caller's name if it acts on behalf of that user; otherwise empty.
    pub actor: &'a str,
    /// The caller's account, if its token has a subject.
    pub account: Option<&'a Account>,
    /// The user's account, if the caller acts as the deputy of that user.
    pub absent_account: Option<&'a Account>,
}

impl<'a> RequestSender<'a> {
    /// Creates the sender from the fields of a command.
    pub fn new(actor: &'a str, account: Option<&'a Account>, context: &Context<'_>) -> Self {
        let account = account.filter(|_| context.machine_version.is_at_least(SIGNED_VALUES));
        Self { actor, account, absent_account: None }
    }

    fn accounts(self) -> impl Iterator<Item = &'a Account> {
        self.account.into_iter().chain(self.absent_account)
    }
}

/// Returns whether two accounts have the same subject. An empty issuer is unknown, so it matches any issuer.
pub(super) fn is_same_account(first: &Account, second: &Account) -> bool {
    let may_share_issuer = first.issuer == second.issuer || first.issuer.is_empty() || second.issuer.is_empty();
    !first.subject.is_empty() && first.subject == second.subject && may_share_issuer
}

/// Makes the form of a NodeRun a signed one, which is about to open. `declared` are the values of its `shows=`.
///
/// # Errors
/// The values that the form would show cannot be recorded.
pub(super) fn begin(
    run: &mut Run,
    node_ref: NodeRunRef,
    mut rules: SigningRules,
    declared: Vec<DeclaredValue>,
    watch_id: String,
    matter: Matter,
    context: &Context<'_>,
) -> Result<(), String> {
    let mut signing = Signing::default();
    if context.machine_version.is_at_least(SIGNED_VALUES) {
        signing.shown = Some(values_to_show(run, declared, watch_id, context)?);
        exclude_correction_authors(run, &mut rules, context);
        for account in signed_values::known_accounts(run, &context.related_runs).filter(|it| !it.subject.is_empty()) {
            // The workflow got the name from the server in this spelling, so an exact comparison is enough.
            if rules.excluded.contains(&account.name) && !signing.excluded_accounts.contains(account) {
                signing.excluded_accounts.push(account.clone());
            }
        }
    }
    signing.rules = Some(rules);
    if context.machine_version.is_at_least(DEPUTIES) {
        signing.matter = matter;
    }
    if let Some(record) = run.nodes.get_mut(&node_ref) {
        record.signing = Some(Box::new(signing));
    }
    Ok(())
}

fn values_to_show(
    run: &Run,
    declared: Vec<DeclaredValue>,
    watch_id: String,
    context: &Context<'_>,
) -> Result<ShownValues, String> {
    if context.machine_version.is_before(DECLARED_VALUES) {
        return Ok(shown_values::record(run));
    }
    let is_watched = !watch_id.is_empty() && context.machine_version.is_at_least(WATCHED_VALUES);
    if !declared.is_empty() {
        return Ok(match is_watched {
            true => shown_values::record_watched(declared, watch_id),
            false => shown_values::record_declared(run, declared),
        });
    }
    let mut shown = shown_values::record(run);
    if is_watched {
        shown.watch_id = watch_id;
        shown.values.iter_mut().for_each(|value| value.digest.clear());
    }
    match shown_values::unreadable_variable(run, &shown) {
        Some(name) => Err(format!(
            "The form cannot record the searchable fields of {name}, because that variable is too large or has no JSON \
             form. Name the values that people sign with shows=."
        )),
        None => Ok(shown),
    }
}

/// Extends the exclusion of the starter to everybody else who has chosen values of the run (06/E-5722).
fn exclude_correction_authors(run: &Run, rules: &mut SigningRules, context: &Context<'_>) {
    let starter = Person::from_name(run.history.starter.as_ref().map_or(ANONYMOUS, |starter| starter.name.as_str()));
    if !rules.excluded.iter().any(|excluded| starter.has_name(excluded)) {
        return;
    }
    for author in signed_values::correction_authors(run, &context.related_runs) {
        if !rules.excluded.contains(author) {
            rules.excluded.push(author.clone());
        }
    }
}

/// If a NodeRun that opens now is a signed form, records that in the run and its ancestors.
pub(super) fn on_opened(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    let Some(record) = run.nodes.get(&node_ref).filter(|record| record.signing.is_some()) else { return };
    if context.machine_version.is_at_least(LASTING_SIGNATURES) {
        let refused = kept::refused_guid(record);
        let shown = signing(run, node_ref).and_then(|signing| signing.shown.as_ref());
        let coverage = shown.and_then(|shown| coverage::with_form(run, shown, &context.related_runs));
        let declared = shown.into_iter().filter(|shown| shown.is_declared).flat_map(|shown| &shown.values);
        let declared: Vec<String> = declared.filter(|it| !it.is_local).map(|value| value.variable.clone()).collect();
        signed_values::count_form(run, coverage, &mut context.related_runs);
        let signed = run.history.signed_values.get_or_insert_default();
        signed.refused_forms.extend(refused);
        signed.declared_variables.extend(declared);
        signed.declared_variables.sort_unstable();
        signed.declared_variables.dedup();
    }
    protect_values(run, node_ref, context);
}

/// Protects the values of a run with a signed form, and those of its ancestors, which can then be changed only by force.
fn protect_values(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    if signing(run, node_ref).is_some() && context.machine_version.is_at_least(SIGNED_VALUES) {
        signed_values::record_form(run, node_ref, &mut context.related_runs);
    }
}

/// Records the signature of a form that a user has answered, if it is a signed one.
pub(super) fn sign(
    run: &mut Run,
    node_ref: NodeRunRef,
    user: &str,
    sender: RequestSender<'_>,
    context: &mut Context<'_>,
) {
    let Some(signing) = run.nodes.get_mut(&node_ref).and_then(|record| record.signing.as_deref_mut()) else { return };
    signing.signature = Some(FormSignature {
        user: user.to_owned(),
        actor: sender.actor.to_owned(),
        time_ms: context.now_ms,
        distinct: signing.rules.as_ref().map(|rules| rules.distinct.clone()).unwrap_or_default(),
        account: sender.account.cloned(),
        absent_account: sender.absent_account.cloned(),
        watch_id: signing.shown.as_ref().map(|shown| shown.watch_id.clone()).unwrap_or_default(),
    });
    signing.is_indexed = context.machine_version.is_at_least(LASTING_SIGNATURES);
    let (signer, absent_user) = if sender.absent_account.is_some() { (sender.actor, user) } else { (user, "") };
    let account = sender.account.filter(|account| account.name == signer).cloned().unwrap_or_default();
    let given = GivenSignature {
        account: Some(Account { name: signer.to_owned(), ..account }),
        absent_user: absent_user.to_owned(),
        excluded: signing.rules.as_ref().map(|rules| rules.excluded.clone()).unwrap_or_default(),
        matter: signing.matter.clone(),
        is_confirmed: false,
    };
    // A form that opened before the upgrade to `SIGNED_VALUES` has not protected the values yet.
    protect_values(run, node_ref, context);
    if context.machine_version.is_at_least(LASTING_SIGNATURES) {
        signed_values::count_signature(run, context.now_ms, &mut context.related_runs);
    } else if context.machine_version.is_at_least(SIGNED_VALUES) {
        signed_values::record_signature(run, node_ref);
    }
    for account in sender.accounts() {
        signed_values::record_signer(run, account, &mut context.related_runs);
    }
    if context.machine_version.is_at_least(DEPUTIES) {
        capacities::record(run, &given, &mut context.related_runs);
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

/// Returns why a person, whose account may be known, may not hold or answer a form.
fn refusal(run: &Run, node_ref: NodeRunRef, name: &str, account: Option<&Account>) -> Option<String> {
    let own = signing(run, node_ref)?;
    let rules = own.rules.as_ref()?;
    let has_account = |other: &Account| account.is_some_and(|account| is_same_account(account, other));
    let person = Person::from_name(name);
    if person.account.is_empty() || person.account == ANONYMOUS {
        return Some("This form needs an answer from a known person.".to_owned());
    }
    if rules.excluded.iter().any(|excluded| person.has_name(excluded)) || own.excluded_accounts.iter().any(has_account)
    {
        return Some(format!("{name} is excluded from this form."));
    }
    if rules.distinct.is_empty() {
        return None;
    }
    let is_related = |record: &NodeRecord| rules_of(record).is_some_and(|other| other.distinct == rules.distinct);
    for (_, record) in run.nodes.iter().filter(|(at, record)| **at != node_ref && is_related(record)) {
        let signature = record.signing.iter().flat_map(|signing| &signing.signature);
        let names = signature.clone().flat_map(|signature| [&signature.user, &signature.actor]);
        let accounts = signature.flat_map(|signature| signature.account.iter().chain(&signature.absent_account));
        let accounts = accounts.filter(|other| has_account(other));
        let mut signers = names.filter(|signer| person.has_name(signer)).chain(accounts.map(|other| &other.name));
        if signers.any(|signer| !rules.earlier_signers.contains(signer)) {
            return Some(format!("{name} has answered a related form, so this form needs another person."));
        }
        let held = record.user_task_run.as_deref().filter(|task| task.status() == UserTaskRunStatus::Assigned);
        if held.is_some_and(|task| person.has_name(task.user_id())) {
            return Some(format!("{name} is assigned to a related form, so this form needs another person."));
        }
    }
    None
}

/// Checks that a user may answer a form. A sender that acts on behalf of the user is checked too.
///
/// # Errors
/// `PERMISSION_DENIED` if the form is signed, and is not for both of them.
pub fn require_eligible(
    run: &Run,
    node_ref: NodeRunRef,
    user: &str,
    sender: RequestSender<'_>,
    context: &Context<'_>,
) -> Result<(), Rejection> {
    let Some(form) = signing(run, node_ref) else { return Ok(()) };
    let account_of = |name: &str| sender.accounts().find(|it| it.name == name);
    let names = std::iter::once(user).chain((!sender.actor.is_empty()).then_some(sender.actor));
    let reason = names.clone().find_map(|name| refusal(run, node_ref, name, account_of(name))).or_else(|| {
        let absent_user = sender.absent_account.map_or("", |absent| &absent.name);
        names.filter(|name| *name != absent_user).find_map(|name| {
            let candidate = Candidate { name, account: account_of(name), absent_user };
            capacities::refusal(candidate, form, run, &context.related_runs)
        })
    });
    reason.map_or(Ok(()), |reason| Err(Rejection::new(RejectionCode::PermissionDenied, reason)))
}

/// Returns the owner with which a form opens. A barred user without a group keeps it after signing as a deputy, because
/// an absence must not fail a run. The operators are told, and can assign the form (06/E-9124).
///
/// # Errors
/// As for [`eligible_owner`].
pub(super) fn first_owner(
    run: &Run,
    node_ref: NodeRunRef,
    owner: Assignee,
    context: &Context<'_>,
) -> Result<Assignee, Rejection> {
    let is_deputy = |user| capacities::has_signed_as_deputy(user, run, &context.related_runs);
    match eligible_owner(run, node_ref, &owner, context) {
        Err(_) if owner.user_id.as_deref().is_some_and(is_deputy) => Ok(owner.clone()),
        result => result,
    }
}

/// Records the barred user to whom a timer could not assign a signed form; an empty name clears that (06/E-9131).
pub(super) fn set_barred_successor(run: &mut Run, node_ref: NodeRunRef, name: String) {
    if let Some(signing) = run.nodes.get_mut(&node_ref).and_then(|record| record.signing.as_deref_mut()) {
        signing.barred_successor = name;
    }
}

/// Returns the owner for an assignment that the server makes by itself. If the user in `owner` may not answer, only the
/// group remains.
///
/// # Errors
/// The user may not answer, and there is no group.
pub(super) fn eligible_owner(
    run: &Run,
    node_ref: NodeRunRef,
    owner: &Assignee,
    context: &Context<'_>,
) -> Result<Assignee, Rejection> {
    match owner
        .user_id
        .as_deref()
        .map_or(Ok(()), |user| require_eligible(run, node_ref, user, RequestSender::default(), context))
    {
        Ok(()) => Ok(owner.clone()),
        Err(_) if owner.user_group.is_some() => Ok(Assignee { user_id: None, user_group: owner.user_group.clone() }),
        Err(rejection) => Err(rejection),
    }
}
