//! Lets a loop that retries log a failure once, instead of at every attempt.

#[derive(Default)]
pub(crate) struct Failures {
    is_failing: bool,
}

impl Failures {
    /// The error, unless the previous attempt failed too.
    pub(crate) fn first<'a, T, E>(&mut self, result: &'a Result<T, E>) -> Option<&'a E> {
        let was_failing = std::mem::replace(&mut self.is_failing, result.is_err());
        result.as_ref().err().filter(|_| !was_failing)
    }
}
