//! Reads who has sent a value, and applies the rules that depend on it (03/E-6301 to E-6305).
//!
//! The sender is a line in the type notes of the value, such as `{"sender":"json"}`. So it reaches every entrance, and
//! stays with an event or a schedule until the receiving version is known. An entrance removes the line. A value
//! without one comes from a typed or an older client, and none of these rules apply to it.

use serde_json::{Value as Json, json};

use super::{
    files, foreign_texts, ignored_fields,
    reader::Mismatch,
    renaming,
    rule::{PatternBudget, Rule, Schema},
    unknown_fields::{self, IsDeclared},
    wire,
};
use crate::{
    MachineVersion,
    pb::{VariableValue, variable_value::Value},
    value::type_notes,
    version::VALUE_SENDERS,
};

const LINE_START: &[u8] = b"{\"sender\":";

/// The kinds of senders, by what they write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum SenderKind {
    /// Python, whose value is refused neither for a typo nor for a loss.
    #[default]
    Checked,
    /// A Python program that has written its own records, without the receiver's annotation.
    Python,
    /// A person or a program that writes JSON, through HTTP, `lh`, the dashboard, an assistant or a Python dict.
    Json,
    /// A webhook, or a client in another language. It may add any field.
    Foreign,
}

/// What the sender of a value has said about itself.
#[derive(Default)]
pub(super) struct Sender {
    kind: SenderKind,
    /// The schema of the value's own class, as it was sent and compiled.
    classes: Option<(Json, Schema)>,
}

impl Sender {
    /// Removes the sender from a value; `None` if it names none.
    pub fn take(value: &mut VariableValue, version: MachineVersion) -> Option<Self> {
        if value.type_notes.is_empty() || version.is_before(VALUE_SENDERS) {
            return None;
        }
        let mut line: Json = serde_json::from_slice(&type_notes::take_line(value, LINE_START)?).ok()?;
        let kind = match line["sender"].as_str() {
            Some("python") => SenderKind::Python,
            Some("json") => SenderKind::Json,
            Some("foreign") => SenderKind::Foreign,
            _ => SenderKind::Checked,
        };
        let sent = line.get_mut("schema").map(Json::take);
        // This schema only tells which fields the value has.
        let compile = |sent: &Json| Schema::compile(sent, &Json::Null, PatternBudget::NONE).ok();
        let classes = sent.and_then(|sent| compile(&sent).map(|schema| (sent, schema)));
        Some(Self { kind, classes })
    }

    /// Returns the sender of a value without removing it.
    pub fn of(value: &VariableValue, version: MachineVersion) -> Option<Self> {
        Self::take(&mut VariableValue { value: None, type_notes: value.type_notes.clone() }, version)
    }

    /// Gives the fields of a value the receiver's names. Returns the first field whose value the receiver would drop.
    pub fn rename(&self, rule: (&Schema, &Rule), value: &mut VariableValue) -> Option<String> {
        renaming::apply_to_sent(value, self.classes_known_to(rule.0)?, rule)
    }

    /// Like [`Self::rename`], for the version that will certainly read the value.
    ///
    /// # Errors
    /// That version would drop a field that differs from its default.
    pub fn rename_without_loss(&self, rule: (&Schema, &Rule), value: &mut VariableValue) -> Result<(), Mismatch> {
        let advice = "Deploy the receiver or migrate its run first, or leave the field at its default";
        let loss = |field| Mismatch::new(format!("has the field {field}, which its receiver would drop. {advice}"));
        let dropped = self.rename(rule, value).filter(|_| self.kind != SenderKind::Checked);
        dropped.map(loss).map_or(Ok(()), Err)
    }

    /// Returns the paths of the fields that the receiver ignores, and that the sender should learn about.
    ///
    /// # Errors
    /// One of them is a typo.
    pub fn unknown_fields(
        &self,
        rule: (&Schema, &Rule),
        value: &VariableValue,
        is_declared: IsDeclared<'_>,
    ) -> Result<Vec<String>, Mismatch> {
        if !matches!(self.kind, SenderKind::Python | SenderKind::Json) {
            return Ok(Vec::new());
        }
        let Some(classes) = self.classes_known_to(rule.0) else {
            return unknown_fields::find(rule, value, is_declared);
        };
        if ignored_fields::find(rule, value, &[classes]).is_empty() {
            return Ok(Vec::new());
        }
        let mut renamed = value.clone();
        self.rename(rule, &mut renamed);
        Ok(ignored_fields::find(rule, &renamed, &[classes]))
    }

    /// Like [`Self::unknown_fields`], for a caller that needs only the error.
    pub fn refuse_typos(
        &self,
        rule: (&Schema, &Rule),
        value: &VariableValue,
        is_declared: IsDeclared<'_>,
    ) -> Result<(), Mismatch> {
        if self.classes_known_to(rule.0).is_some() {
            return Ok(());
        }
        self.unknown_fields(rule, value, is_declared).map(drop)
    }

    /// Refuses a text such as `NaN` for a float, unless the sender may be passing on a result (03/E-6309).
    pub fn refuse_special_floats(
        &self,
        rule: (&Schema, &Rule),
        value: &VariableValue,
        version: MachineVersion,
    ) -> Result<(), Mismatch> {
        if self.kind == SenderKind::Json { Ok(()) } else { wire::refuse_special_floats(rule, value, version) }
    }

    /// Refuses the texts that only Python may send, such as a file that is no base64 (03/E-6302, E-6309).
    pub fn check_texts(
        &self,
        rule: (&Schema, &Rule),
        value: &VariableValue,
        version: MachineVersion,
    ) -> Result<(), Mismatch> {
        if self.writes_base64() { foreign_texts::check(rule, value, version) } else { Ok(()) }
    }

    /// Marks the files that are base64 in a value that has not got its defaults yet.
    pub fn note_files(&self, rule: (&Schema, &Rule), value: &mut VariableValue, version: MachineVersion) {
        if self.writes_base64() {
            files::note_base64(rule, value, version);
        }
    }

    /// Leaves in a checked event what its claim and its sender's response need, if that is anything.
    pub fn leave_in(self, content: &mut VariableValue, unknown_fields: &[String], may_have_files: bool) {
        if !(may_have_files && self.writes_base64()) && self.classes.is_none() && unknown_fields.is_empty() {
            return;
        }
        let mut line = json!({"sender": if self.writes_base64() { "foreign" } else { "checked" }});
        if let Some((schema, _)) = self.classes {
            line["schema"] = schema;
        }
        if !unknown_fields.is_empty() {
            line["unknown"] = json!(unknown_fields);
        }
        type_notes::add_informative_line(content, &line.to_string());
    }

    fn writes_base64(&self) -> bool {
        matches!(self.kind, SenderKind::Json | SenderKind::Foreign)
    }

    /// Returns the sender's schema if the receiver has a class of the same name. Otherwise the receiver may ignore
    /// fields on purpose.
    pub fn classes_known_to(&self, receiver: &Schema) -> Option<&Schema> {
        let (_, own) = self.classes.as_ref()?;
        own.class_names.iter().any(|name| receiver.class_names.contains(name)).then_some(own)
    }
}

/// Says that a client in another language has sent a value. Only a container can have a model.
pub fn mark_foreign(value: &mut VariableValue) {
    let is_container =
        matches!(value.value, Some(Value::JsonObj(_) | Value::JsonArr(_) | Value::Array(_) | Value::Map(_)));
    if is_container && value.type_notes.is_empty() {
        type_notes::add_informative_line(value, r#"{"sender":"foreign"}"#);
    }
}

/// Reverses [`mark_foreign`], so that such a client reads back exactly what it has sent.
pub(crate) fn hide_foreign(value: &mut VariableValue) {
    if value.type_notes == br#"u{"sender":"foreign"}"# {
        value.type_notes.clear();
    }
}

/// Gives a value that is stored as it was sent the sender that its `checked` copy has kept.
pub(crate) fn copy_from(checked: &mut VariableValue, sent: &mut VariableValue, version: MachineVersion) {
    if version.is_at_least(VALUE_SENDERS) {
        type_notes::take_line(sent, LINE_START);
        if let Some(line) = type_notes::take_line(checked, LINE_START) {
            type_notes::add_informative_line(sent, &String::from_utf8_lossy(&line));
        }
    }
}
