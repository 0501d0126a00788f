//! A shared pointer that hides the fields of its value from the compiler.

use std::{borrow::Borrow, fmt, ops::Deref, sync::Arc};

/// Like `Arc<T>`, but `T` is checked for `Send` and `Sync` only here. Each access costs an indirect call.
///
/// For deeply nested types within a node's state. The compiler otherwise walks all their fields again for each boxed
/// future that can reach them, and compiles their drop code in each crate.
pub struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T: Default + Send + Sync + 'static> Default for Opaque<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        <dyn Borrow<T> + Send + Sync as Borrow<T>>::borrow(&*self.0)
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}
