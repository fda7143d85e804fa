//! The console of any release, as a browser reaches it.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use crate::Release;

/// A console with its index in the directory of the release. Killed when dropped.
pub(crate) struct Console {
    process: Child,
    address: String,
    cookie: String,
}

impl Console {
    /// `command` makes a command line that runs in the directory of the release.
    pub(crate) fn start(release: &Release, command: impl FnOnce(&str) -> Command) -> Self {
        let mut command = command("console --no-browser --port 0 --open-dir . --index-dir index");
        let process = command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut console = Self {
            process,
            address: String::new(),
            cookie: String::new(),
        };

        let announced = BufReader::new(console.process.stderr.as_mut().unwrap())
            .lines()
            .next()
            .unwrap()
            .unwrap();
        let port = announced.rsplit(':').next().unwrap().trim_end_matches('/');
        console.address = format!("127.0.0.1:{port}");

        let form = fs::read_to_string(release.path(&format!("console-{port}.html"))).unwrap();
        let response = console.request(
            "POST /open",
            &format!("token={}", between(&form, "name=\"token\" value=\"", '"')),
        );
        between(&response, "set-cookie: ", ';').clone_into(&mut console.cookie);
        console
    }

    fn request(&self, line: &str, body: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        // The form that opens a session is a local file.
        let origin = if body.is_empty() {
            ""
        } else {
            "Origin: null\r\n"
        };
        let headers = format!(
            "Host: {}\r\n{origin}Cookie: {}\r\nContent-Length: {}",
            self.address,
            self.cookie,
            body.len()
        );
        write!(
            stream,
            "{line} HTTP/1.0\r\n\
             {headers}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\n\
             \r\n\
             {body}"
        )
        .unwrap();

        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    /// Waits until a page, which may come from the index, has all of these texts.
    pub(crate) async fn shows(&self, path: &str, texts: &[&str]) {
        let until = Instant::now() + Duration::from_mins(1);
        loop {
            let page = self.request(&format!("GET {path}"), "");
            if texts.iter().all(|text| page.contains(text)) {
                return;
            }
            assert!(Instant::now() < until, "{page}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

fn between<'a>(text: &'a str, start: &str, end: char) -> &'a str {
    text.split_once(start)
        .unwrap_or_else(|| panic!("no {start} in {text}"))
        .1
        .split(end)
        .next()
        .unwrap()
}
