//! A console in the test's process, with an open session.

use std::{fs, net::SocketAddr, time::Instant};

use tempfile::TempDir;

use crate::{
    caller::http,
    fixture::{Fixture, files},
    publisher::PublishGuard,
    service::Service,
    wait::{POLL_INTERVAL, TIMEOUT, eventually},
};

/// The administrator's console. Checkpoints are published while it runs.
#[derive(Debug)]
pub struct Console {
    address: SocketAddr,
    cookie: String,
    _service: Service,
    _publishing: PublishGuard,
    _launch_directory: TempDir,
}

impl Console {
    /// Starts one for a tenant. All consoles of a ledger use the same index, one at a time.
    pub async fn start(fixture: &impl Fixture, tenant: &str) -> Self {
        let publishing = fixture.keep_publishing();
        let directory = tempfile::tempdir().unwrap();
        let line = [
            "proofline".to_owned(),
            format!("--profile={}", fixture.plan().profile("admin").display()),
            "console".to_owned(),
            "--no-browser".to_owned(),
            "--port=0".to_owned(),
            format!("--tenant={tenant}"),
            format!("--open-dir={}", directory.path().display()),
            format!("--index-dir={}", fixture.path("console-index")),
        ];
        let service = Service::start(move |runtime, stop| {
            let serving = stop.run_until_cancelled(proofline::serve_console(&line));
            runtime.block_on(serving).unwrap_or(Ok(()))
        });

        let launch_file = || {
            files(directory.path())
                .into_iter()
                .find(|path| path.extension().is_some_and(|ending| ending == "html"))
        };
        eventually("the console listens", async || launch_file().is_some()).await;
        let form = fs::read_to_string(launch_file().unwrap()).unwrap();

        let address: SocketAddr = between(&form, "action=\"http://", "/").parse().unwrap();
        let head = format!("POST /open HTTP/1.1\r\nHost: {address}\r\nOrigin: null\r\n");
        let token = between(&form, "name=\"token\" value=\"", "\"");
        let (head, _) = http(address, &head, &format!("token={token}")).await;

        Self {
            address,
            cookie: between(&head, "set-cookie: ", ";").to_owned(),
            _service: service,
            _publishing: publishing,
            _launch_directory: directory,
        }
    }

    /// Returns a page once it is complete.
    pub async fn page(&self, path: &str) -> String {
        let mut page = self.get(path).await;
        while !page.contains("aria-busy=\"false\"") {
            let address = between(&page, "still loading. <a href=\"", "\"").replace("&amp;", "&");
            page = self.get(&address).await;
        }
        page
    }

    /// Returns a page once the index has caught up.
    pub async fn indexed_page(&self, path: &str) -> String {
        let until = Instant::now() + TIMEOUT;
        loop {
            let page = self.page(path).await;
            if page.contains("From the index") && !page.contains("behind") {
                return page;
            }
            assert!(Instant::now() < until, "{page}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn get(&self, path: &str) -> String {
        let Self {
            address, cookie, ..
        } = self;
        let head = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nCookie: {cookie}\r\n");
        http(*address, &head, "").await.1
    }
}

/// Returns the text between the first `start` and the next `end`.
pub fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text
        .split_once(start)
        .unwrap_or_else(|| panic!("no {start} in {text}"));
    rest.split(end).next().unwrap()
}
