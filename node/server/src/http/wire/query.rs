//! The parameters of a URL.

use axum::extract::Query;
use flower_api::wire::Problem;
use http::Uri;
use percent_encoding::percent_decode_str;

use super::problem::malformed;

/// The decoded names and values, in order.
pub(crate) fn pairs(uri: &Uri) -> Result<Vec<(String, String)>, Box<Problem>> {
    let Some(query) = uri.query() else {
        return Ok(Vec::new());
    };
    // `Query` would replace the invalid bytes, and so change the caller's data.
    if percent_decode_str(query).decode_utf8().is_err() {
        return Err(malformed(
            "the URL's parameters are not percent-encoded UTF-8",
        ));
    }
    let Query(pairs) = Query::try_from_uri(uri).map_err(|why| malformed(why.body_text()))?;
    Ok(pairs)
}
