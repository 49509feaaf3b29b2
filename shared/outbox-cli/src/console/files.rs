//! The console's files, compiled into the program.

macro_rules! files {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("../../ui/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "icon.svg",
    "style.css",
    "action.js",
    "activity.js",
    "advice.js",
    "api.js",
    "app.js",
    "bulk.js",
    "chart.js",
    "counts.js",
    "dialog.js",
    "exact.js",
    "failures.js",
    "filters.js",
    "keyboard.js",
    "libraries.js",
    "list.js",
    "matches.js",
    "parts.js",
    "pause.js",
    "payload.js",
    "problems.js",
    "replay.js",
    "result.js",
    "suggestions.js",
    "words.js",
    "pages/audit.js",
    "pages/consumers.js",
    "pages/dead.js",
    "pages/destination.js",
    "pages/destinations.js",
    "pages/erase.js",
    "pages/message.js",
    "pages/overview.js",
    "pages/replays.js",
    "pages/search.js",
    "pages/sources.js",
    "vendor/LICENSES.txt",
    "vendor/hooks.js",
    "vendor/htm.umd.js",
    "vendor/preact.js",
    "vendor/uPlot.iife.min.js",
    "vendor/uPlot.min.css",
];

/// Returns the media type and the content.
pub(super) fn find(path: &str) -> Option<(&'static str, &'static str)> {
    let wanted = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let (_, content) = FILES.iter().find(|(name, _)| *name == wanted)?;
    let media_type = match wanted.rsplit('.').next()? {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css",
        "js" => "text/javascript",
        "svg" => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    Some((media_type, content))
}
