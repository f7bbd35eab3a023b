//! Status page. The page is one document without further files, so a proxy may serve it under any path.

/// Type of the page.
pub(super) const PAGE_TYPE: &str = "text/html; charset=utf-8";

/// Page that shows `/v1/overview`.
pub(super) const PAGE: &str = concat!(
    "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n<title>Ringway</title>\n",
    "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<style>\n",
    include_str!("style.css"),
    "</style>\n</head>\n<body>\n",
    include_str!("body.html"),
    "<script>\n",
    include_str!("script.js"),
    "</script>\n</body>\n</html>\n",
);
