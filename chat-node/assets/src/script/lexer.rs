//! Splits JavaScript into tokens, and drops its comments.
//!
//! The lexer distinguishes only what the bundler needs. Without a parser, it cannot always tell a division from a
//! regular expression. It then fails instead of guessing.

use crate::Error;

/// Keywords after which a slash starts a regular expression.
const KEYWORDS_BEFORE_EXPRESSION: [&str; 14] = [
    "await",
    "case",
    "delete",
    "do",
    "else",
    "extends",
    "in",
    "instanceof",
    "new",
    "return",
    "throw",
    "typeof",
    "void",
    "yield",
];
/// The operators that must not be split into single characters, because their parts have another meaning.
const LONG_OPERATORS: [&str; 5] = ["...", "++", "--", "==", "=>"];
const LINE_TERMINATORS: [char; 4] = ['\n', '\r', '\u{2028}', '\u{2029}'];

#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    pub(super) text: &'a str,
    /// Replaces the whitespace and comments before the token. A line break is retained, because it can end a
    /// statement.
    pub(super) separator: &'static str,
    pub(super) line: usize,
    /// Number of brackets around the token. A bracket does not count itself.
    pub(super) depth: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// An identifier, a keyword or digits.
    Word,
    /// A word after a dot, which is never a keyword.
    Property,
    Punctuation,
    /// A string, a regular expression, or the text of a template up to its next substitution.
    Literal,
}

impl Token<'_> {
    /// Returns whether the token is this keyword, identifier or punctuation.
    pub(super) fn is(&self, text: &str) -> bool {
        self.text == text && matches!(self.kind, Kind::Word | Kind::Punctuation)
    }
}

#[derive(Clone, Copy)]
enum Bracket {
    Round,
    /// The parenthesis after `if`, `for` or `while`. A statement follows the closing parenthesis.
    Condition,
    Square,
    Curly,
    /// `${` in a template.
    Substitution,
}

/// What a slash means at the current position.
#[derive(Clone, Copy)]
enum Slash {
    Division,
    RegularExpression,
    Ambiguous,
}

pub(super) fn tokenize<'a>(path: &str, source: &'a str) -> Result<Vec<Token<'a>>, Error> {
    let mut lexer = Lexer {
        rest: source,
        line: 1,
        tokens: Vec::new(),
        brackets: Vec::new(),
        slash: Slash::RegularExpression,
    };
    lexer.read_all().map_err(|problem| Error::at_line(path, lexer.line, problem))?;
    Ok(lexer.tokens)
}

type Problem = &'static str;

struct Lexer<'a> {
    rest: &'a str,
    line: usize,
    tokens: Vec<Token<'a>>,
    /// The brackets that are open.
    brackets: Vec<Bracket>,
    slash: Slash,
}

impl<'a> Lexer<'a> {
    fn read_all(&mut self) -> Result<(), Problem> {
        loop {
            let separator = self.skip_whitespace_and_comments()?;
            if self.rest.is_empty() {
                return if self.brackets.is_empty() { Ok(()) } else { Err("a bracket is not closed") };
            }
            let (line, depth_before) = (self.line, self.brackets.len());
            let (kind, length, slash) = self.scan_token()?;
            let text = self.advance(length);
            self.tokens.push(Token {
                kind,
                text,
                separator,
                line,
                depth: depth_before.min(self.brackets.len()),
            });
            self.slash = slash;
        }
    }

    fn advance(&mut self, length: usize) -> &'a str {
        let (text, rest) = self.rest.split_at(length);
        self.rest = rest;
        self.line += text.matches('\n').count();
        text
    }

    /// Returns the separator that replaces the skipped text.
    fn skip_whitespace_and_comments(&mut self) -> Result<&'static str, Problem> {
        let mut separator = "";
        loop {
            let length = match self.rest.as_bytes() {
                [b'/', b'/', ..] => self.rest.find(LINE_TERMINATORS).unwrap_or(self.rest.len()),
                [b'/', b'*', ..] => self.rest[2..].find("*/").ok_or("a comment is not closed")? + 4,
                [b' ' | b'\t' | b'\n' | b'\r', ..] => self.rest.len() - self.rest.trim_ascii_start().len(),
                _ => return Ok(separator),
            };
            let has_line_break = self.advance(length).contains(LINE_TERMINATORS);
            separator = if has_line_break || separator == "\n" { "\n" } else { " " };
        }
    }

    /// Returns the kind and the length of the next token, and the meaning of a slash after it.
    fn scan_token(&mut self) -> Result<(Kind, usize, Slash), Problem> {
        let bytes = self.rest.as_bytes();
        match (bytes[0], self.slash) {
            (b'\'' | b'"', _) => Ok((Kind::Literal, string_length(bytes)?, Slash::Division)),
            (b'`', _) => self.scan_template(),
            (b'}', _) if matches!(self.brackets.last(), Some(Bracket::Substitution)) => {
                self.brackets.pop();
                self.scan_template()
            }
            (b'/', Slash::RegularExpression) => {
                Ok((Kind::Literal, regular_expression_length(bytes)?, Slash::Division))
            }
            (b'/', Slash::Ambiguous) => {
                Err("this slash could be a division or start a regular expression. Put the \
                dividend or the regular expression in parentheses")
            }
            (byte, _) if is_word_byte(byte) => Ok(self.scan_word()),
            (byte, _) if byte.is_ascii_punctuation() && byte != b'\\' => self.scan_punctuation(),
            _ => Err("only ASCII is supported outside strings, regular expressions and comments"),
        }
    }

    fn scan_template(&mut self) -> Result<(Kind, usize, Slash), Problem> {
        let bytes = self.rest.as_bytes();
        let mut index = 1;
        loop {
            match bytes.get(index..).unwrap_or_default() {
                [] => return Err("a template is not closed"),
                [b'`', ..] => return Ok((Kind::Literal, index + 1, Slash::Division)),
                [b'$', b'{', ..] => {
                    self.brackets.push(Bracket::Substitution);
                    return Ok((Kind::Literal, index + 2, Slash::RegularExpression));
                }
                [b'\\', ..] => index += 2,
                _ => index += 1,
            }
        }
    }

    fn scan_word(&self) -> (Kind, usize, Slash) {
        let length = word_length(self.rest.as_bytes());
        if self.tokens.last().is_some_and(|previous| previous.is(".")) {
            return (Kind::Property, length, Slash::Division);
        }
        let slash = match &self.rest[..length] {
            // `of` is a keyword in a loop, and an identifier elsewhere.
            "of" => Slash::Ambiguous,
            word if KEYWORDS_BEFORE_EXPRESSION.contains(&word) => Slash::RegularExpression,
            _ => Slash::Division,
        };
        (Kind::Word, length, slash)
    }

    fn scan_punctuation(&mut self) -> Result<(Kind, usize, Slash), Problem> {
        let long_operator = LONG_OPERATORS.into_iter().find(|operator| self.rest.starts_with(operator));
        let text = long_operator.unwrap_or(&self.rest[..1]);
        let opened = match text {
            "(" if self.is_before_condition() => Some(Bracket::Condition),
            "(" => Some(Bracket::Round),
            "[" => Some(Bracket::Square),
            "{" => Some(Bracket::Curly),
            _ => None,
        };
        self.brackets.extend(opened);
        let slash = match text {
            ")" | "]" | "}" => match (text, self.brackets.pop()) {
                (")", Some(Bracket::Condition)) => Slash::RegularExpression,
                (")", Some(Bracket::Round)) | ("]", Some(Bracket::Square)) => Slash::Division,
                ("}", Some(Bracket::Curly)) => Slash::Ambiguous,
                _ => return Err("this bracket has no matching opening bracket"),
            },
            "." | "++" | "--" => Slash::Ambiguous,
            _ => Slash::RegularExpression,
        };
        Ok((Kind::Punctuation, text.len(), slash))
    }

    fn is_before_condition(&self) -> bool {
        match &self.tokens[..] {
            [.., first, second] if first.is("for") && second.is("await") => true,
            [.., keyword] => keyword.is("if") || keyword.is("for") || keyword.is("while"),
            [] => false,
        }
    }
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | b'#')
}

fn word_length(bytes: &[u8]) -> usize {
    bytes.iter().position(|&byte| !is_word_byte(byte)).unwrap_or(bytes.len())
}

fn string_length(bytes: &[u8]) -> Result<usize, Problem> {
    let mut index = 1;
    loop {
        match bytes.get(index) {
            None | Some(b'\n') => return Err("a string is not closed"),
            Some(b'\\') => index += 2,
            Some(&byte) if byte == bytes[0] => return Ok(index + 1),
            Some(_) => index += 1,
        }
    }
}

fn regular_expression_length(bytes: &[u8]) -> Result<usize, Problem> {
    let mut index = 1;
    let mut is_in_class = false;
    loop {
        match bytes.get(index) {
            None | Some(b'\n') => return Err("a regular expression is not closed"),
            Some(b'\\') => index += 1,
            Some(b'[') => is_in_class = true,
            Some(b']') => is_in_class = false,
            Some(b'/') if !is_in_class => return Ok(index + 1 + word_length(&bytes[index + 1..])),
            Some(_) => {}
        }
        index += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_comments(source: &str) -> String {
        tokenize("a.js", source).unwrap().iter().flat_map(|token| [token.separator, token.text]).collect()
    }

    #[test]
    fn comments_and_indentation_are_dropped_but_tokens_and_lines_stay_apart() {
        for (source, expected) in [
            ("a // it's `b\n\n    c", "a\nc"),
            ("a +/* b */+c", "a + +c"),
            ("return /*\n*/ a", "return\na"),
            ("a /*/ b */", "a"),
            ("`${a /* b */}`", "`${a }`"),
            ("a / b // c / d", "a / b"),
            ("f(a) / b // c", "f(a) / b"),
            ("a[0] / b.return / c.if(d) / e // f", "a[0] / b.return / c.if(d) / e"),
            ("`${a}` / this.#in // c", "`${a}` / this.#in"),
        ] {
            assert_eq!(without_comments(source), expected);
        }
    }

    #[test]
    fn literals_are_not_changed() {
        for source in [
            r#"'// \'  /* ü */' + "'  \\" + '  '"#,
            "`a\n    // b \\` \\${  ${{ c: `  /* ${d} */  ` }.c}  // e`",
            r"a = /[/*]  \/\/ '/g",
            "return /  '/",
            "if (f(a)) /  '/.test(b)",
            "for await (a of b) /  '/.test(a)",
            "`${/  }/.source}`",
            "[.../  '/.exec(a), () => /  '/, a / /  '/]",
        ] {
            assert_eq!(without_comments(source), source);
        }
    }
}
