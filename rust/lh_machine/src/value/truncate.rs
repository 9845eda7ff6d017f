//! Truncates texts that are too long for the object that stores them.
//!
//! A note replaces the middle, because the first line of a text, or the last line of a Python traceback, has the most
//! information.

/// Maximum length of the note, in bytes.
const NOTE_BYTES: usize = 80;

/// End of a note. The original length precedes it.
const NOTE_END: &str = " bytes were cut out here]";

/// Truncates a text to this many of its own bytes, half of them from either end, with a note between them. Returns
/// `None` if the text is short enough or has been truncated before.
pub fn truncate_middle(text: &str, bytes: usize) -> Option<String> {
    if text.len() <= bytes + NOTE_BYTES {
        return None;
    }
    let is_boundary = |at: &usize| text.is_char_boundary(*at);
    let head = &text[..(0..=bytes / 2).rev().find(is_boundary).unwrap_or(0)];
    let tail = &text[(text.len() - bytes / 2..text.len()).find(is_boundary).unwrap_or(text.len())..];
    let whole = original_length(text);
    let note = truncation_note(whole.saturating_sub(head.len() + tail.len()), whole);
    let parts = [head, note.as_str(), tail].into_iter().filter(|part| !part.is_empty());
    Some(parts.collect::<Vec<_>>().join("\n"))
}

/// Returns the length of the original text in bytes.
fn original_length(text: &str) -> usize {
    let noted = text.split_once(NOTE_END).and_then(|(before, _)| before.rsplit_once(" of ")?.1.parse().ok());
    noted.unwrap_or(text.len())
}

/// Appends a note to the start of a text whose original length was `bytes`.
pub fn truncated_start(head: &str, bytes: usize) -> String {
    format!("{head}\n{}", truncation_note(bytes.saturating_sub(head.len()), bytes))
}

fn truncation_note(omitted: usize, bytes: usize) -> String {
    format!("[{omitted} of {bytes}{NOTE_END}")
}

#[cfg(test)]
mod tests {
    use super::{truncate_middle, truncated_start};

    #[test]
    fn keeps_both_ends() {
        let text = format!("first\n{}\nlast", "é".repeat(1_000));
        let expected = "first\né\n[1994 of 2011 bytes were cut out here]\néé\nlast";
        assert_eq!(truncate_middle(&text, 19).as_deref(), Some(expected));
        assert_eq!(truncate_middle(&text, 0).as_deref(), Some("[2011 of 2011 bytes were cut out here]"));
        assert_eq!(truncate_middle(&text, 2_011), None);
        assert_eq!(truncate_middle("shorter than the note", 4), None);
    }

    #[test]
    fn repeated_truncation_keeps_the_original_length() {
        let once = truncate_middle(&"x".repeat(5_000), 1_000).unwrap();
        assert_eq!(truncate_middle(&once, 1_000), None);
        let twice = truncate_middle(&once, 100).unwrap();
        assert!(twice.contains("x\n[4900 of 5000 bytes were cut out here]\nx"), "{twice}");
        assert_eq!(
            truncate_middle(&truncated_start("first", 5_000).repeat(9), 0).unwrap(),
            "[5000 of 5000 bytes were cut out here]"
        );
    }
}
