//! `proofline-guard filter`: serves the protocol of `filter.proto` until its input ends.

use std::{
    io::{self, BufRead as _, Read as _, Write as _},
    path::PathBuf,
};

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_proto::v1::FilterRequest;
use prost::Message as _;

use crate::filter::FilterService;

#[derive(Debug, Args)]
pub struct FilterArguments {
    /// Profile of the collector, which says where the tenant's keys are
    #[arg(long, value_name = "FILE")]
    profile: PathBuf,
    /// Id of the collector
    #[arg(long, value_name = "ID")]
    collector: String,
    /// Directory of its journals. It keeps the tool maps, and new keys if the profile's is read-only
    #[arg(long, value_name = "DIR")]
    journals: PathBuf,
}

pub fn run(arguments: &FilterArguments) -> Result<()> {
    let mut service = FilterService::new(
        &arguments.profile,
        &arguments.collector,
        &arguments.journals,
    )?;
    let (mut input, mut output) = (io::stdin().lock(), io::stdout().lock());

    while !input.fill_buf()?.is_empty() {
        let mut length = [0; 4];
        input.read_exact(&mut length)?;
        let length = u64::from(u32::from_be_bytes(length));
        let mut encoded = Vec::new();
        let read = input.by_ref().take(length).read_to_end(&mut encoded)?;
        anyhow::ensure!(read as u64 == length, "the input ends within a request");
        let request = FilterRequest::decode(encoded.as_slice()).context("not a FilterRequest")?;

        let response = service.respond(request);
        let mut frame = u32::try_from(response.encoded_len())?
            .to_be_bytes()
            .to_vec();
        response.encode(&mut frame)?;
        output.write_all(&frame)?;
        output.flush()?;
    }
    Ok(())
}
