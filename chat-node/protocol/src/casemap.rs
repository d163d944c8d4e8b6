//! Case folding for `CASEMAPPING=ascii`: A–Z become a–z, and all other characters are unchanged.
//!
//! The standard library does the folding. The [`Folded`] type only distinguishes folded names from names as
//! they were typed.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// A case-folded name, for use in comparisons and as a map key. Cheap to clone.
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

/// Converts a name to ASCII lowercase. Allocates only if the name contains an uppercase letter.
pub fn fold(name: &str) -> Cow<'_, str> {
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    }
}

/// Returns whether two names are equal, ignoring ASCII case.
pub fn eq_ignore_case(a: &str, b: &str) -> bool {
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
        assert!(eq_ignore_case("Nick", "nICK") && !eq_ignore_case("é", "É"));
    }
}
