//! Case folding as in `CASEMAPPING=ascii`: A–Z become a–z, and everything else stays as it is.
//!
//! The standard library does that; [`Folded`] only tells folded names from typed ones.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// A folded name, for comparisons and as a key. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Folded(Arc<str>);

impl Folded {
    pub fn new(name: &str) -> Self {
        Self(fold(name).into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Folds a name for one lookup. Most names need no copy for that.
pub fn fold(name: &str) -> Cow<'_, str> {
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    }
}

/// Whether two names differ in case at most.
pub fn same(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b)
}

impl From<&str> for Folded {
    fn from(name: &str) -> Self {
        Self::new(name)
    }
}

impl From<String> for Folded {
    fn from(mut name: String) -> Self {
        name.make_ascii_lowercase();
        Self(name.into())
    }
}

impl From<Folded> for String {
    fn from(name: Folded) -> Self {
        name.as_str().to_owned()
    }
}

impl AsRef<str> for Folded {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for Folded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Folded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ascii_letters_fold() {
        assert_eq!(Folded::new("#RuSt[]\\É").as_str(), "#rust[]\\É");
        assert_eq!(Folded::from("A".to_owned()), Folded::new("a"));
        assert_ne!(Folded::new("a{"), Folded::new("A["));
        assert!(same("Nick", "nICK") && !same("é", "É"));
    }
}
