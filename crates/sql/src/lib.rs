//! A copy of a ledger in SQL.
