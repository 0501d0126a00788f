"""Groups, `apply`, sessions, logins and proxies, with real clients and servers."""
