//! Answers, and how they are written.

use std::borrow::Cow;
use std::time::SystemTime;

use httpdate::fmt_http_date;

use super::page::files::File;

/// Prometheus' name for its text format.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

const TEXT_TYPE: &str = "text/plain; charset=utf-8";

const JSON_TYPE: &str = "application/json";

/// Headers of every answer, beside its date and length. A browser may load only what the page for
/// people consists of, runs no script that stands in a page, shows nothing of it inside of other
/// pages, and tells no other site where it was.
const SAFETY: &str = "Cache-Control: no-store\r\n\
    Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'\r\n\
    Cross-Origin-Resource-Policy: same-origin\r\n\
    Referrer-Policy: no-referrer\r\n\
    X-Content-Type-Options: nosniff\r\n";

/// The methods of all pages.
const METHODS: &str = "GET, HEAD";

/// An answer to one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status code and its name.
    pub status: &'static str,
    content_type: &'static str,
    /// The body: for people one line, with its line feed.
    pub body: Cow<'static, str>,
}

impl Response {
    fn text(status: &'static str, body: impl Into<Cow<'static, str>>) -> Self {
        Self {
            status,
            content_type: TEXT_TYPE,
            body: body.into(),
        }
    }

    pub fn ok(body: &'static str) -> Self {
        Self::text("200 OK", body)
    }

    pub fn metrics(body: String) -> Self {
        Self {
            content_type: METRICS_TYPE,
            ..Self::text("200 OK", body)
        }
    }

    /// A part of the page for people.
    pub fn file(file: &File) -> Self {
        Self {
            content_type: file.content_type,
            ..Self::text("200 OK", file.text)
        }
    }

    pub fn json(value: &serde_json::Value) -> Self {
        Self {
            content_type: JSON_TYPE,
            ..Self::text("200 OK", value.to_string())
        }
    }

    pub fn log_in() -> Self {
        Self::text(
            "401 Unauthorized",
            "log in with the user and the password of a Redis client\n",
        )
    }

    pub fn closed() -> Self {
        Self::text(
            "403 Forbidden",
            "without a password, only browsers on the machine of this node see its data\n",
        )
    }

    pub fn read_only() -> Self {
        Self::text(
            "403 Forbidden",
            "this page changes keys only if the node runs with --http-write\n",
        )
    }

    pub fn bad_body() -> Self {
        Self::bad_query(
            "a change is JSON of at most 64 KiB, with Content-Type and Content-Length\n",
        )
    }

    pub fn bad_query(what: &'static str) -> Self {
        Self::text("400 Bad Request", what)
    }

    pub fn too_slow() -> Self {
        Self::text("504 Gateway Timeout", "the node took too long to answer\n")
    }

    pub fn unavailable(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::text("503 Service Unavailable", reason)
    }

    pub fn not_http() -> Self {
        Self::text(
            "400 Bad Request",
            "this port speaks HTTP; Redis clients connect to the address of --client\n",
        )
    }

    pub fn no_host() -> Self {
        Self::text(
            "400 Bad Request",
            "a request needs one Host header and at most one Origin\n",
        )
    }

    pub fn foreign_host() -> Self {
        Self::text(
            "403 Forbidden",
            "unknown Host header; use an IP address, localhost, or a name from the settings of \
             this node, such as that of --http\n",
        )
    }

    pub fn foreign_origin() -> Self {
        Self::text("403 Forbidden", "other web sites may not read this\n")
    }

    pub fn no_page() -> Self {
        Self::text(
            "404 Not Found",
            "there are /, /metrics, /healthz and /readyz\n",
        )
    }

    pub fn wrong_method() -> Self {
        Self::text("405 Method Not Allowed", "only GET and HEAD work here\n")
    }

    pub fn timed_out() -> Self {
        Self::text("408 Request Timeout", "the request took too long\n")
    }

    pub fn too_long() -> Self {
        Self::text(
            "431 Request Header Fields Too Large",
            "the head of the request is too long\n",
        )
    }

    /// The bytes to send. The answer to `HEAD` has the same head and no body.
    pub fn encode(&self, is_head: bool) -> Vec<u8> {
        let Self {
            status,
            content_type,
            body,
        } = self;
        let more = match status.get(..3) {
            Some("401") => {
                "WWW-Authenticate: Basic realm=\"netdb\", charset=\"UTF-8\"\r\n".to_owned()
            }
            Some("405") => format!("Allow: {METHODS}\r\n"),
            _ => String::new(),
        };
        let head = format!(
            "HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n{more}\
             Date: {}\r\n{SAFETY}Connection: close\r\n\r\n",
            body.len(),
            fmt_http_date(SystemTime::now()),
        );
        let body = if is_head { "" } else { body };
        [head.as_bytes(), body.as_bytes()].concat()
    }
}
