//! Remembers which long JSON texts are known to be canonical, that is, exactly as the server would write them.
//!
//! Without this cache, a loop that appends to an array of thousands of items, or reads one item, would parse the whole
//! array in each step. Each thread remembers the texts that it used last. They only save work: no result depends on
//! them.

use std::{cell::RefCell, collections::VecDeque};

/// Shorter texts are parsed each time.
pub(super) const TEXT_BYTES_MIN: usize = 4 << 10;

/// Maximum length of all remembered texts of a thread, in bytes. The longest value fits.
const TOTAL_BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
struct CanonicalTexts {
    /// The texts, the latest first.
    texts: VecDeque<String>,
    total_bytes: usize,
}

thread_local! {
    static CANONICAL_TEXTS: RefCell<CanonicalTexts> = RefCell::default();
}

/// Returns whether the text is known to be canonical. Other texts may be as well.
pub(super) fn contains(text: &str) -> bool {
    text.len() >= TEXT_BYTES_MIN
        && CANONICAL_TEXTS.with_borrow_mut(|known| {
            let Some(position) = known.texts.iter().position(|known| known == text) else { return false };
            let found = known.texts.remove(position);
            found.into_iter().for_each(|found| known.texts.push_front(found));
            true
        })
}

/// Remembers a text that was written from a parsed or computed value.
pub(super) fn remember(text: &str) {
    if text.len() < TEXT_BYTES_MIN || text.len() > TOTAL_BYTES_MAX || contains(text) {
        return;
    }
    CANONICAL_TEXTS.with_borrow_mut(|known| {
        known.total_bytes += text.len();
        known.texts.push_front(text.to_owned());
        while known.total_bytes > TOTAL_BYTES_MAX {
            let Some(oldest) = known.texts.pop_back() else { return };
            known.total_bytes -= oldest.len();
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_texts_are_remembered_within_the_limit() {
        let texts: Vec<String> = (0..9).map(|number| number.to_string().repeat(TOTAL_BYTES_MAX / 4)).collect();
        texts.iter().for_each(|text| remember(text));
        let known: Vec<bool> = texts.iter().map(|text| contains(text)).collect();
        assert_eq!(known, [false, false, false, false, false, true, true, true, true]);
        remember("[]");
        assert!(!contains("[]"));
    }
}
