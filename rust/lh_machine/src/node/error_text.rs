//! Selects the part of a worker's error message that explains the failure of its task (04/TW-57a).

use crate::{
    MachineVersion,
    value::truncate::truncate_middle,
    version::{MULTILINE_EXCEPTIONS, STACK_FRAMES},
};

/// First line of the traceback of a Python exception group. The lines below it have a margin.
const GROUP_HEAD: &str = "  + Exception Group Traceback (most recent call last):";

/// Returns the exception of a Python traceback with all its lines, the summary of another language's stack trace, and
/// one line of any other message.
pub(super) fn reason(text: &str, version: MachineVersion) -> String {
    let exception = version.is_at_least(MULTILINE_EXCEPTIONS).then(|| python_exception(text)).flatten();
    let summary = || version.is_at_least(STACK_FRAMES).then(|| stack_summary(text)).flatten();
    exception.or_else(summary).unwrap_or_else(|| main_line(text).to_owned())
}

/// Shortens a stack trace of Java, .NET or JavaScript to its first line and its first frame, followed by the first line
/// and frame of its last cause. Failures are grouped by these lines (04/E-5330). Returns `None` for a text without
/// frames.
fn stack_summary(text: &str) -> Option<String> {
    let lines: Vec<&str> = text.lines().collect();
    let is_frame = |line: &&str| line.starts_with([' ', '\t']) && line.trim_start().starts_with("at ");
    let frame_below = |head: usize| lines.iter().skip(head + 1).copied().find(is_frame);
    let mut kept = vec![*lines.first()?, frame_below(0)?];
    if let Some(cause) = lines.iter().rposition(|line| line.starts_with("Caused by: ")).filter(|at| *at > 0) {
        kept.push(lines[cause]);
        kept.extend(frame_below(cause));
    }
    // A long message must not push the frames out of the failure.
    let shortened = |line: &str| truncate_middle(line, SUMMARY_LINE_BYTES_MAX).unwrap_or_else(|| line.to_owned());
    Some(kept.into_iter().map(shortened).collect::<Vec<_>>().join("\n"))
}

/// Maximum length of each of the four lines of a summary. Together, they fit into the 8 KiB of a failure.
const SUMMARY_LINE_BYTES_MAX: usize = 1900;

/// Returns the text after the frames of the last traceback; for an exception group, also the exceptions of its members.
fn python_exception(text: &str) -> Option<String> {
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    let head = lines.iter().rposition(|line| [TRACEBACK_HEAD, GROUP_HEAD].contains(line))?;
    let below = lines[head + 1..].iter().copied();
    let is_frame = |line: &&str| line.starts_with(' ');
    let kept: Vec<&str> = if lines[head] == GROUP_HEAD {
        let contents = below.filter_map(|line| line.trim_start().strip_prefix("| "));
        contents.filter(|line| !is_frame(line) && !line.ends_with(TRACEBACK_HEAD)).collect()
    } else {
        // The search starts at the last frame, because a long traceback is truncated in the middle, which leaves other
        // lines between its frames.
        let last_frame = lines.iter().rposition(|line| line.starts_with("  File \"")).map_or(head, |at| at.max(head));
        lines[last_frame + 1..].iter().copied().skip_while(is_frame).collect()
    };
    Some(kept.join("\n").trim().to_owned()).filter(|exception| !exception.is_empty())
}

/// First line of a Python traceback. It has no information.
const TRACEBACK_HEAD: &str = "Traceback (most recent call last):";

/// Returns the most informative line of a worker's error message: its first line, or the last line of a traceback.
fn main_line(text: &str) -> &str {
    let first = text.lines().next().unwrap_or_default();
    if first.trim_end() != TRACEBACK_HEAD {
        return first;
    }
    text.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or(first)
}

#[cfg(test)]
mod tests {
    use super::{MachineVersion, main_line, reason};

    #[test]
    fn selects_the_most_informative_line() {
        let traceback = "Traceback (most recent call last):\n  File \"a.py\", line 1, in work\nValueError: no card\n\n";
        for (text, expected) in [
            ("broken", "broken"),
            ("java.lang.Error: no\n\tat a.b(C.java:1)", "java.lang.Error: no"),
            (traceback, "ValueError: no card"),
            ("Traceback (most recent call last):\r\n  File\r\nValueError: no\r\n", "ValueError: no"),
            ("Traceback (most recent call last):", "Traceback (most recent call last):"),
            ("Traceback of mine\nValueError: no", "Traceback of mine"),
            ("\nlater", ""),
            ("", ""),
        ] {
            assert_eq!(main_line(text), expected, "{text:?}");
            assert_eq!(reason(text, MachineVersion::from_number(20)), expected, "{text:?}");
        }
    }

    /// 04/TW-57a. The texts are those of CPython 3.11.
    #[test]
    fn keeps_all_lines_of_a_python_exception() {
        let frames = "Traceback (most recent call last):\n  File \"a.py\", line 1, in work\n    pay()\n";
        let lines = format!("{frames}ValidationError: 1 error\ntable\n  Field required\n");
        let chain = format!("KeyError: 1\n\nThe above exception was the direct cause:\n\n{lines}");
        let group = "  + Exception Group Traceback (most recent call last):\n  |   File \"a.py\", line 1, in work\n  \
                     | ExceptionGroup: many (1 sub-exception)\n  +-+---------------- 1 ----------------\n    \
                     | Traceback (most recent call last):\n    |   File \"a.py\", line 2, in pay\n    \
                     | ValueError: no card\n    +------------------------------------\n";
        for (text, now, before) in [
            (lines.as_str(), "ValidationError: 1 error\ntable\n  Field required", "Field required"),
            (chain.as_str(), "ValidationError: 1 error\ntable\n  Field required", "KeyError: 1"),
            (group, "ExceptionGroup: many (1 sub-exception)\nValueError: no card", group.lines().next().unwrap()),
        ] {
            assert_eq!(reason(text, MachineVersion::CURRENT), now);
            assert_eq!(reason(text, MachineVersion::from_number(8)), before);
        }
    }
}
