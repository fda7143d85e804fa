//! A relay within the process of a test.

use std::{net::TcpStream, ops::Deref, thread, time::Instant};

use proofline_cluster::PlannedRelay;
use proofline_relay::Config;
use tokio_util::sync::CancellationToken;

use crate::{
    caller::Caller,
    service::Service,
    wait::{POLL_INTERVAL, TIMEOUT},
};

/// A running relay, and its first caller.
#[derive(Debug)]
pub struct Relay {
    caller: Caller,
    service: Service,
}

impl Relay {
    /// Starts a relay, and waits until it listens.
    pub fn start(planned: PlannedRelay) -> Self {
        Self {
            service: serve(&planned),
            caller: Caller::new(planned),
        }
    }

    /// Drops the relay's tasks wherever they are, without its orderly shutdown. Unlike after
    /// `kill -9`, destructors close its files.
    pub fn stop(&mut self) {
        self.service.stop().unwrap();
    }

    /// Stops the relay if it is running, and starts it from its configuration and its directory.
    pub fn restart(&mut self) {
        self.stop();
        self.service = serve(&self.caller);
    }
}

impl Deref for Relay {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.caller
    }
}

fn serve(planned: &PlannedRelay) -> Service {
    let config = Config::load_with_faulty_callers(&planned.config).unwrap();
    let mut service = Service::start(|runtime, stop| {
        let serving = proofline_relay::run(config, CancellationToken::new());
        runtime
            .block_on(stop.run_until_cancelled(serving))
            .unwrap_or(Ok(()))
    });

    let deadline = Instant::now() + TIMEOUT;
    while TcpStream::connect(planned.address).is_err() {
        assert!(
            !service.has_ended(),
            "the relay has ended: {:?}",
            service.stop()
        );
        assert!(Instant::now() < deadline, "the relay does not listen");
        thread::sleep(POLL_INTERVAL);
    }
    service
}
