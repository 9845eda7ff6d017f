//! Keeps an absence from giving one person the signatures of two (06/E-9123).
//!
//! A person signs in a *capacity*: in their own name, or as the deputy of one absent user. The *matter* of a form is
//! what it concerns, and the worker identifies it (06/E-9125). Each signature is recorded in its run and in all
//! ancestors, so a form finds those of its whole tree in its lineage, whenever it has opened.
//! `python/littlehorse/_definitions/capacities.py` has the same rules.

use std::collections::BTreeMap;

use prost::Message;

use super::signers::{Person, is_same_account};
use crate::{
    admin::{Account, GivenSignature},
    internal::Signing,
    run::{Run, history::signed_values, related_runs::RelatedRuns},
};

/// Size up to which a run keeps its latest signatures, in bytes. That is about 2,000 of them.
const GIVEN_BYTES_MAX: usize = 256 << 10;

/// Digests of the values that identify a matter, by their names.
pub(super) type Matter = BTreeMap<String, u64>;

/// Returns whether two forms may concern the same thing. They do not if they share a name, but no value.
fn may_be_same_matter(first: &Matter, second: &Matter) -> bool {
    !first.keys().any(|name| second.contains_key(name)) || first.values().any(|it| second.values().any(|own| own == it))
}

fn given(run: &Run) -> &[GivenSignature] {
    run.history.signed_values.as_ref().map(|signed| signed.given_signatures.as_slice()).unwrap_or_default()
}

/// Records a signature in a run and its ancestors.
pub(super) fn record(run: &mut Run, signature: &GivenSignature, related_runs: &mut RelatedRuns) {
    let signer = Person::from_name(signature.account.as_ref().map_or("", |account| &account.name));
    signed_values::change_lineage(run, related_runs, |run| {
        let given = &mut run.history.signed_values.get_or_insert_default().given_signatures;
        for earlier in given.iter_mut().filter(|it| signature.absent_user.is_empty() && !it.absent_user.is_empty()) {
            // A confirmation lifts a refusal, so a matter that is only possibly the same is not enough.
            let is_same_matter = !earlier.matter.is_empty() && earlier.matter == signature.matter;
            earlier.is_confirmed |= is_same_matter && signer.has_name(&earlier.absent_user);
        }
        given.retain(|earlier| earlier != signature);
        given.push(signature.clone());
        let mut bytes = 0;
        let newest_too_old = given.iter().rposition(|it| {
            bytes += it.encoded_len();
            bytes > GIVEN_BYTES_MAX
        });
        given.drain(..newest_too_old.map_or(0, |position| (position + 1).min(given.len() - 1)));
    });
}

/// A person who wants to hold or answer a form.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub name: &'a str,
    pub account: Option<&'a Account>,
    /// The user for whom the person would sign as a deputy; otherwise empty.
    pub absent_user: &'a str,
}

/// Yields the signatures that a person has given in the tree of a run, possibly several times.
fn signatures_of<'a>(
    candidate: Candidate<'a>,
    run: &'a Run,
    related_runs: &'a RelatedRuns,
) -> impl Iterator<Item = &'a GivenSignature> {
    let person = Person::from_name(candidate.name);
    let is_same = move |other: &Account| {
        person.has_name(&other.name) || candidate.account.is_some_and(|account| is_same_account(account, other))
    };
    // Only an absence makes a signature matter, and comparing names is not cheap.
    signed_values::lineage(run, related_runs)
        .flat_map(given)
        .filter(move |it| !(it.absent_user.is_empty() && candidate.absent_user.is_empty()))
        .filter(move |it| it.account.as_ref().is_some_and(&is_same))
}

/// Returns whether a user has signed as a deputy in the tree of a run.
pub(super) fn has_signed_as_deputy(name: &str, run: &Run, related_runs: &RelatedRuns) -> bool {
    signatures_of(Candidate { name, account: None, absent_user: "" }, run, related_runs).next().is_some()
}

/// Returns why the earlier signatures of a person rule out one more.
pub(super) fn refusal(
    candidate: Candidate<'_>,
    form: &Signing,
    run: &Run,
    related_runs: &RelatedRuns,
) -> Option<String> {
    let Candidate { name, absent_user, .. } = candidate;
    let is_among = |user: &str, names: &[String]| {
        let person = Person::from_name(user);
        !user.is_empty() && names.iter().any(|name| person.has_name(name))
    };
    let excluded = form.rules.as_ref().map(|rules| rules.excluded.as_slice()).unwrap_or_default();
    let earlier = || signatures_of(candidate, run, related_runs);
    if earlier().any(|it| is_among(&it.absent_user, excluded)) {
        return Some(format!("{name} is excluded from this form."));
    }
    if earlier().any(|it| is_among(absent_user, &it.excluded)) {
        return Some(format!(
            "{name} has signed a form that excludes {absent_user}, so this form needs another person."
        ));
    }
    let capacity = Person::from_name(absent_user);
    let other = earlier().find(|it| {
        !it.is_confirmed && !capacity.has_name(&it.absent_user) && may_be_same_matter(&it.matter, &form.matter)
    })?;
    let way = if other.absent_user.is_empty() { "in person".to_owned() } else { format!("for {}", other.absent_user) };
    Some(format!(
        "{name} has already signed {way}, possibly on the same matter, so this form needs another person. An \
         operator can assign it. To tell matters apart, the workflow puts the id of each in a variable named \
         matter, and adds that to shows=."
    ))
}
