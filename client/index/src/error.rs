//! Why the index cannot be read or written.

use std::{io, path::PathBuf};

use rusqlite::ErrorCode;

#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    #[error("the index is damaged, and is being rebuilt: {0}")]
    Damaged(String),
    #[error("the index cannot be used: {0}")]
    Database(rusqlite::Error),
    #[error("the index cannot be kept in {}: {source}. Choose another directory with --index-dir", directory.display())]
    Directory {
        directory: PathBuf,
        source: io::Error,
    },
    #[error("the index is not ready: {0}")]
    NotReady(String),
    #[error("the console's certificate has no role that reads the tenant {0:?}")]
    NoRole(String),
}

impl From<rusqlite::Error> for IndexError {
    fn from(error: rusqlite::Error) -> Self {
        match &error {
            rusqlite::Error::SqliteFailure(failure, _) => match failure.code {
                // A missing table is `Unknown`.
                ErrorCode::DatabaseCorrupt
                | ErrorCode::NotADatabase
                | ErrorCode::ConstraintViolation
                | ErrorCode::Unknown => Self::Damaged(error.to_string()),
                _ => Self::Database(error),
            },
            rusqlite::Error::SqlInputError { .. }
            | rusqlite::Error::InvalidColumnType(..)
            | rusqlite::Error::IntegralValueOutOfRange(..)
            | rusqlite::Error::FromSqlConversionFailure(..)
            | rusqlite::Error::Utf8Error(..) => Self::Damaged(error.to_string()),
            _ => Self::Database(error),
        }
    }
}
