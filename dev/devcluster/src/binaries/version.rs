//! Parses version numbers from the output of commands.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A version number, as `(major, minor, patch)`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Version(pub u32, pub u32, pub u32);

impl Version {
    /// Returns all version numbers in `text`, in order. A version has the form `major.minor` or
    /// `major.minor.patch`.
    pub(super) fn find_all(text: &str) -> impl DoubleEndedIterator<Item = Self> {
        text.split(|c: char| !c.is_ascii_digit() && c != '.').filter_map(|word| {
            let mut numbers = word.trim_matches('.').split('.').map(str::parse);
            let (major, minor) = (numbers.next()?.ok()?, numbers.next()?.ok()?);
            Some(Self(major, minor, numbers.next().and_then(Result::ok).unwrap_or_default()))
        })
    }

    pub(crate) fn major_minor(self) -> (u32, u32) {
        (self.0, self.1)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

#[cfg(test)]
mod tests {
    use super::Version;

    #[test]
    fn versions_are_found_in_command_output() {
        for (text, first) in [
            ("Kubernetes v1.34.3", Version(1, 34, 3)),
            (
                "containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+deb12u3",
                Version(1, 6, 20),
            ),
            ("CoreDNS-1.8.4\nlinux/amd64, go1.13.15, ", Version(1, 8, 4)),
            ("v4.2.0+conda-forge+g3e5ed4b", Version(4, 2, 0)),
            ("go version go1.19 linux/amd64", Version(1, 19, 0)),
        ] {
            assert_eq!(Version::find_all(text).next(), Some(first), "{text}");
        }
        assert_eq!(Version::find_all("usage: pause [x86_64] 7").next(), None);
    }
}
