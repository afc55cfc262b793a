//! The console's files, compiled into the program. They load nothing from elsewhere.

use axum::Router;
use axum::http::header;
use axum::routing::get;

/// Scripts and styles come from this origin only, no text can become markup (Trusted Types), and no other site can frame the page.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! files {
    ($($name:literal),*) => { [$(($name, include_str!(concat!("../../console/", $name)))),*] };
}

const FILES: &[(&str, &str)] = &files![
    "index.html",
    "icon.svg",
    "style.css",
    "api.js",
    "charts.js",
    "cluster/backups.js",
    "cluster/branches.js",
    "cluster/events.js",
    "cluster/limits.js",
    "cluster/nodes.js",
    "cluster/preview.js",
    "cluster/storage.js",
    "connect.js",
    "editor/completion.js",
    "editor/editor.js",
    "editor/login.js",
    "editor/plan.js",
    "editor/suggestions.js",
    "editor/syntax.js",
    "format.js",
    "insights/advisor.js",
    "insights/budgets.js",
    "insights/insights.js",
    "insights/statement.js",
    "lines.js",
    "main.js",
    "overview.js",
    "replication.js",
    "schema/diff.js",
    "schema/roles.js",
    "schema/table.js",
    "schema/tables.js",
    "sessions.js",
    "widgets.js"
];

/// The page at `/`, and its files below `/console/`. They hold no data, so they need no token.
pub(crate) fn router() -> Router {
    FILES.iter().fold(Router::new(), |router, &(name, text)| {
        let (path, kind) = match name.rsplit('.').next() {
            Some("html") => ("/".to_owned(), "text/html; charset=utf-8"),
            Some("css") => (format!("/console/{name}"), "text/css; charset=utf-8"),
            Some("svg") => (format!("/console/{name}"), "image/svg+xml"),
            _ => (format!("/console/{name}"), "text/javascript; charset=utf-8"),
        };
        let headers = [
            (header::CONTENT_TYPE, kind),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::CACHE_CONTROL, "no-cache"),
        ];
        router.route(&path, get(move || std::future::ready((headers, text))))
    })
}
