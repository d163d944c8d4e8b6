//! Walks the chain of an error's sources.

use std::{error::Error, io, iter};

/// Returns `error`, followed by its sources from the outermost to the innermost.
pub fn iter<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

/// Returns the innermost source of `error`, or `error` itself if it has no source.
pub fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    iter(error).last().unwrap_or(error)
}

/// Returns the first error of type `T` among `error` and its sources.
///
/// Also looks inside each [`io::Error`], whose `source` skips the error that it wraps.
pub fn find<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    iter(error).find_map(|error| {
        error.downcast_ref().or_else(|| find(error.downcast_ref::<io::Error>()?.get_ref()?))
    })
}
