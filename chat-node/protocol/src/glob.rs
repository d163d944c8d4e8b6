//! Glob patterns: `*` matches any sequence of characters, `?` matches one character, and ASCII case is
//! ignored.
//!
//! The `wildmatch` and `wildcard` crates are not used because they take quadratic time in the worst case.

use std::cell::OnceCell;

/// A glob pattern that can be matched against many strings.
///
/// Patterns come from untrusted users, so matching takes time linear in the text for every pattern. It first
/// tries backtracking to the last `*`, which is fastest for typical patterns. If that exceeds a step limit,
/// it falls back to a bit-parallel automaton that tracks all alternatives at once.
pub struct Glob<'a> {
    pattern: &'a str,
    /// Minimum number of characters in a matching text. Shorter texts are rejected without being scanned.
    min_chars: usize,
    automaton: OnceCell<Automaton>,
}

/// Returns whether `text` matches the glob `pattern`. See [`Glob`].
pub fn glob(pattern: &str, text: &str) -> bool {
    Glob::new(pattern).matches(text)
}

/// Returns whether `text` contains `*` or `?`, which makes it a mask rather than a name.
pub fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?'])
}

impl<'a> Glob<'a> {
    /// Creates a glob from `pattern`.
    ///
    /// `\*` and `\?` match a literal `*` and `?`. Any other `\` is a literal backslash, because nicks may
    /// contain backslashes (RFC 2812 section 2.5).
    pub fn new(pattern: &'a str) -> Self {
        let min_chars = tokens(pattern).filter(|token| !matches!(token, Token::Any)).count();
        Self { pattern, min_chars, automaton: OnceCell::new() }
    }

    /// Returns whether the pattern matches the whole of `text`.
    pub fn matches(&self, text: &str) -> bool {
        // A text has at least as many bytes as characters.
        if text.len() < self.min_chars {
            return false;
        }
        // Once a pattern has needed the automaton, skip backtracking for all further texts.
        let walked = if self.automaton.get().is_none() {
            match_by_backtracking(self.pattern, text, self.step_limit(text))
        } else {
            None
        };
        walked.unwrap_or_else(|| self.automaton.get_or_init(|| Automaton::new(self.pattern)).matches(text))
    }

    /// Returns the step limit for backtracking, which is enough to scan the pattern and `text` about twice.
    fn step_limit(&self, text: &str) -> usize {
        2 * (self.pattern.len() + text.len()) + 16
    }
}

pub(crate) enum Token {
    Any,
    One,
    Char(char),
}

pub(crate) fn next_token(pattern: &str) -> (Option<Token>, &str) {
    let mut chars = pattern.chars();
    let token = match chars.next() {
        Some('*') => Some(Token::Any),
        Some('?') => Some(Token::One),
        Some('\\') => match chars.clone().next() {
            Some(wild @ ('*' | '?')) => {
                chars.next();
                Some(Token::Char(wild))
            }
            _ => Some(Token::Char('\\')),
        },
        Some(char) => Some(Token::Char(char)),
        None => None,
    };
    (token, chars.as_str())
}

fn tokens(mut pattern: &str) -> impl Iterator<Item = Token> {
    std::iter::from_fn(move || {
        let (token, after) = next_token(pattern);
        pattern = after;
        token
    })
}

/// Matches `text` by backtracking to the last `*`. Returns `None` if that takes more than `steps` steps.
fn match_by_backtracking(pattern: &str, text: &str, steps: usize) -> Option<bool> {
    let (mut pattern, mut text) = (pattern, text);
    // Where to continue if the current attempt fails: after the last `*`, one character further in
    // the text.
    let mut retry: Option<(&str, &str)> = None;
    for _ in 0..steps {
        let (token, after) = next_token(pattern);
        let mut chars = text.chars();
        let matched = match (token, chars.next()) {
            (Some(Token::Any), _) => {
                if after.is_empty() {
                    return Some(true);
                }
                pattern = after;
                retry = Some((after, text));
                continue;
            }
            (None, None) => return Some(true),
            (Some(Token::One), Some(_)) => true,
            (Some(Token::Char(want)), Some(char)) => want.eq_ignore_ascii_case(&char),
            _ => false,
        };
        if matched {
            pattern = after;
            text = chars.as_str();
            continue;
        }
        let Some((star, from)) = retry else { return Some(false) };
        let mut chars = from.chars();
        if chars.next().is_none() {
            return Some(false);
        }
        pattern = star;
        text = chars.as_str();
        retry = Some((star, text));
    }
    None
}

/// One word of a bit set of automaton states.
type Word = u64;
const BITS: usize = Word::BITS as usize;

/// A nondeterministic automaton for a glob pattern, simulated with bit sets.
///
/// In state `n`, the first `n` tokens of the pattern other than `*` have been matched.
struct Automaton {
    /// Number of `u64` words in each bit set of states.
    words: usize,
    /// Transition table: for each character class, the bit set of states whose next token matches the class.
    ///
    /// Class 0 covers the characters that do not occur in the pattern.
    transitions: Vec<Word>,
    ascii_classes: [u8; 128],
    non_ascii_classes: Vec<(char, usize)>,
    /// Bit set of the states at a `*`, which stay active on any character.
    star_states: Vec<Word>,
    accepting_state: usize,
}

impl Automaton {
    fn new(pattern: &str) -> Self {
        let states = 1 + tokens(pattern).filter(|token| !matches!(token, Token::Any)).count();
        let words = states.div_ceil(BITS);
        let mut automaton = Self {
            words,
            transitions: vec![0; words],
            ascii_classes: [0; 128],
            non_ascii_classes: Vec::new(),
            star_states: vec![0; words],
            accepting_state: states - 1,
        };
        let literals = tokens(pattern).filter_map(|token| match token {
            Token::Char(char) => Some(char.to_ascii_lowercase()),
            Token::Any | Token::One => None,
        });
        for char in literals {
            if automaton.class(char) == 0 {
                let class = automaton.transitions.len() / words;
                automaton.transitions.resize((class + 1) * words, 0);
                match automaton.ascii_classes.get_mut(char as usize) {
                    Some(slot) => *slot = u8::try_from(class).unwrap_or_default(),
                    None => automaton.non_ascii_classes.push((char, class)),
                }
            }
        }
        let mut state = 0;
        for token in tokens(pattern) {
            let (word, bit) = (state / BITS, 1 << (state % BITS));
            match token {
                Token::Any => {
                    automaton.star_states[word] |= bit;
                    continue;
                }
                Token::One => {
                    automaton.transitions.iter_mut().skip(word).step_by(words).for_each(|row| *row |= bit);
                }
                Token::Char(char) => {
                    let class = automaton.class(char.to_ascii_lowercase());
                    automaton.transitions[class * words + word] |= bit;
                }
            }
            state += 1;
        }
        automaton
    }

    fn class(&self, lower: char) -> usize {
        match self.ascii_classes.get(lower as usize) {
            Some(class) => usize::from(*class),
            None => {
                self.non_ascii_classes.iter().find(|(char, _)| *char == lower).map_or(0, |(_, class)| *class)
            }
        }
    }

    fn matches(&self, text: &str) -> bool {
        let mut active = vec![0; self.words];
        active[0] = 1;
        for char in text.chars() {
            let class = self.class(char.to_ascii_lowercase());
            let matching = &self.transitions[class * self.words..][..self.words];
            let (mut carry, mut any_active) = (0, 0);
            for (word, bits) in active.iter_mut().enumerate() {
                let advancing = *bits & matching[word];
                *bits = (advancing << 1) | carry | (*bits & self.star_states[word]);
                carry = advancing >> (BITS - 1);
                any_active |= *bits;
            }
            if any_active == 0 {
                return false;
            }
        }
        active[self.accepting_state / BITS] & (1 << (self.accepting_state % BITS)) != 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Matches `text` with both the backtracking matcher and the automaton, asserts that they agree, and
    /// returns the result.
    fn match_with_both_algorithms(pattern: &str, text: &str) -> bool {
        let walked = match_by_backtracking(pattern, text, usize::MAX).expect("the steps are not limited");
        assert_eq!(Automaton::new(pattern).matches(text), walked, "{pattern} {text}");
        assert_eq!(glob(pattern, text), walked, "{pattern} {text}");
        walked
    }

    #[test]
    fn globs() {
        for (pattern, text) in [
            ("", ""),
            ("*", ""),
            ("**", "abc"),
            ("a*c", "abc"),
            ("A?C", "abc"),
            ("*!*@*.example", "n!u@h.EXAMPLE"),
            ("*ab*ab", "xabyabab"),
            ("?", "🦀"),
            ("*🦀?é", "a🦀éé"),
            (r"\*a", "*a"),
            (r"\?", "?"),
            (r"foo\bar", r"foo\bar"),
            (r"a\", r"a\"),
        ] {
            assert!(match_with_both_algorithms(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [
            ("", "a"),
            ("a", ""),
            ("?", ""),
            ("a*c", "ab"),
            (r"\*a", "xa"),
            (r"\?", "a"),
            ("é", "É"),
            ("*a", "ab"),
        ] {
            assert!(!match_with_both_algorithms(pattern, text), "{pattern} {text}");
        }
    }

    proptest! {
        #[test]
        fn both_algorithms_agree(pattern in r"[aB*?\\é]{0,90}", text in r"[abB*?\\é]{0,90}") {
            match_with_both_algorithms(&pattern, &text);
            match_with_both_algorithms(&format!("*{pattern}*"), &format!("{text}{}{text}", pattern.replace('*', "ab")));
        }
    }

    #[test]
    fn patterns_longer_than_a_word_of_bits() {
        for length in [1, 62, 63, 64, 65, 127, 128, 129, 200] {
            let text: String = ('a'..='z').cycle().take(length).collect();
            assert!(match_with_both_algorithms(&text, &text));
            assert!(match_with_both_algorithms(&format!("*{text}*"), &format!("z{text}z")));
            assert!(match_with_both_algorithms(&"?".repeat(length), &text));
            assert!(!match_with_both_algorithms(&format!("{text}?"), &text));
            assert!(!match_with_both_algorithms(&format!("*{text}"), &text[1..]));
        }
    }

    #[test]
    fn backtracking_gives_up_on_the_worst_case_pattern() {
        let (pattern, text) = (format!("*{}b*", "a".repeat(74)), "a".repeat(150));
        let glob = Glob::new(&pattern);
        assert_eq!(match_by_backtracking(&pattern, &text, glob.step_limit(&text)), None);
        assert!(!glob.matches(&text));
        assert!(glob.matches(&format!("{text}b")) && !glob.matches("b"));
    }

    #[test]
    fn patterns_longer_than_the_text_are_rejected_early() {
        let pattern = format!("*{}", "a".repeat(400));
        let glob = Glob::new(&pattern);
        assert!(!glob.matches(&"a".repeat(399)));
        assert!(glob.automaton.get().is_none());
        assert!(glob.matches(&"a".repeat(400)));
    }
}
