//! Handles `GET` and `HEAD /files/ID/NAME`.

use std::{ops::Range, sync::Arc, time::Duration};

use chat_protocol::name::network_of;
use chat_state::command::FileId;
use futures::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{Method, Response, StatusCode, body::Frame, header, http::request::Parts};
use tokio::{sync::mpsc, time::timeout};

use super::{
    access, downloader,
    error::RequestError,
    file_name, media_type,
    range::{self, RequestedRange},
    route,
    slots::Slot,
    storage::Storage,
};
use crate::{
    admin::shared_state::SharedState,
    listeners::{
        http::{self, Body},
        trusted_proxies::Client,
    },
};

/// Time after which a download is aborted if the client or the storage makes no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The `Cache-Control` header of downloads. Access can end at any time, so browsers must revalidate.
const CACHE_CONTROL: &str = "private, no-cache";
/// The `Content-Security-Policy` header of video and audio. A browser's player requests the file again, and would send
/// no cookie from an opaque origin. Scripts remain disabled, and such a file is never parsed as a page.
const PLAYER_POLICY: &str = "sandbox allow-same-origin; default-src 'none'; img-src 'self'; media-src 'self'; style-src 'unsafe-inline'";

pub(super) async fn download(
    head: &Parts,
    client: Client,
    shared_state: &SharedState,
) -> Result<Response<Body>, RequestError> {
    let service = &shared_state.files;
    let id_segment = route::subpath(head.uri.path()).and_then(|subpath| subpath.split('/').next());
    let file = id_segment.and_then(FileId::parse).ok_or(RequestError::NotFound)?;
    service.catch_up.wait(shared_state).await;
    let Some(downloader) = downloader::identify(&head.headers, client, shared_state).await? else {
        if downloader::is_navigation(&head.headers) {
            return Ok(redirect_to_sign_in(head.uri.path(), file));
        }
        return Err(downloader::anonymous_error(&head.headers, client, shared_state));
    };
    let is_public = matches!(downloader, access::Downloader::Anyone);
    let slot = service
        .download_slots
        .acquire(network_of(client.address))
        .await
        .ok_or_else(RequestError::too_many_transfers)?;
    access::authorize(shared_state, downloader, client.address, file).await?;
    let storage = service.storage().ok_or_else(|| service.report_read_failure())?;
    let info = storage.read_info(file).await.map_err(|_| service.report_read_failure())?;
    let info = info.ok_or(RequestError::NotFound)?;

    let request_header = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    let etag = format!("\"{file}\"");
    // Validate the stored content type again. Otherwise, an attacker with write access to the storage could have a
    // file served as HTML or JavaScript.
    let content_type = media_type::choose(&info.content_type, "");
    let disposition = if content_type == media_type::DOWNLOAD { "attachment" } else { "inline" };
    let is_played = content_type.starts_with("video/") || content_type.starts_with("audio/");
    let mut response = Response::builder()
        .header(header::ETAG, &etag)
        .header(header::CACHE_CONTROL, CACHE_CONTROL)
        .header(header::ACCEPT_RANGES, "bytes")
        .header(header::CONTENT_TYPE, content_type)
        .header(header::CONTENT_DISPOSITION, file_name::to_content_disposition(disposition, &info.name));
    if is_played {
        response = response.header(header::CONTENT_SECURITY_POLICY, PLAYER_POLICY);
    }
    if !is_public {
        // Other sites must not embed the file with the user's credentials.
        response = response.header("cross-origin-resource-policy", "same-origin");
    }
    if request_header(header::IF_NONE_MATCH).is_some_and(|etags| etags.contains(&etag)) {
        return Ok(response
            .status(StatusCode::NOT_MODIFIED)
            .body(http::full_body(""))
            .expect("the headers are ASCII"));
    }

    let is_range_valid = request_header(header::IF_RANGE).is_none_or(|validator| validator == etag);
    let range_header = request_header(header::RANGE).filter(|_| is_range_valid).unwrap_or_default();
    let range = match range::parse(range_header, info.bytes) {
        RequestedRange::Whole => 0..info.bytes,
        RequestedRange::Partial(range) => {
            let content_range = format!("bytes {}-{}/{}", range.start, range.end - 1, info.bytes);
            response =
                response.status(StatusCode::PARTIAL_CONTENT).header(header::CONTENT_RANGE, content_range);
            range
        }
        RequestedRange::NotSatisfiable => {
            return Err(RequestError::RangeNotSatisfiable { file_bytes: info.bytes });
        }
    };
    response = response.header(header::CONTENT_LENGTH, range.end - range.start);
    let body = if head.method == Method::HEAD {
        http::full_body("")
    } else {
        stream_body(storage, file, range, slot)
    };
    Ok(response.body(body).expect("the headers are ASCII"))
}

/// Sends a browser to the web client, which opens the file once the user has signed in.
///
/// The URL is relative, because a proxy may add a path prefix. Its empty fragment replaces the fragment of the link,
/// which the web client would take for the name of a channel.
fn redirect_to_sign_in(path: &str, file: FileId) -> Response<Body> {
    let to_root = "../".repeat(path.matches('/').count() - 1);
    Response::builder()
        .status(StatusCode::SEE_OTHER)
        .header(header::LOCATION, format!("{to_root}?file={file}#"))
        .header(header::CACHE_CONTROL, "no-store")
        .body(http::full_body(""))
        .expect("the headers are ASCII")
}

/// Returns a response body that streams a byte range of a file.
///
/// A separate task reads the storage, so that it can free `slot` when the client stops reading. After an error, the
/// body is shorter than its `Content-Length`, which makes hyper close the connection.
fn stream_body(storage: Arc<Storage>, file: FileId, range: Range<u64>, slot: Slot) -> Body {
    let (sender, mut receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let _slot = slot;
        let mut pieces = storage.read(file, range);
        while let Ok(Some(piece)) = timeout(STALL_TIMEOUT, pieces.next()).await {
            let piece = match piece {
                Ok(piece) => piece,
                Err(error) => return tracing::warn!(error, "a download failed"),
            };
            if sender.send_timeout(Ok(Frame::data(piece)), STALL_TIMEOUT).await.is_err() {
                return;
            }
        }
    });
    StreamBody::new(stream::poll_fn(move |context| receiver.poll_recv(context))).boxed_unsync()
}
