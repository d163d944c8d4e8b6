//! Requests to JetStream.

use std::time::{Duration, Instant};

use async_nats::{
    HeaderMap, StatusCode,
    jetstream::{
        message::StreamMessage,
        publish::PublishAck,
        stream::{Config, Info, RawMessage},
    },
};
use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;

use crate::{connection::Connection, error::ApiError};

/// Time in which a cluster usually replicates a message.
const REPLICATION_TIME: Duration = Duration::from_millis(10);

#[derive(Deserialize)]
struct Answer {
    error: Option<ErrorAnswer>,
}

#[derive(Deserialize)]
struct ErrorAnswer {
    #[serde(default, rename = "err_code")]
    code: u64,
    #[serde(default)]
    description: String,
}

/// The part of an answer that counts messages by subject.
#[derive(Deserialize)]
struct SubjectsAnswer {
    state: SubjectsState,
}

#[derive(Deserialize)]
struct SubjectsState {
    #[serde(default)]
    subjects: Option<std::collections::BTreeMap<String, u64>>,
}

fn decode<T: DeserializeOwned>(subject: &str, answer: &[u8]) -> Result<T, ApiError> {
    let unexpected =
        |error| ApiError::NoAnswer(format!("the answer to {subject} cannot be decoded: {error}"));
    if let Some(ErrorAnswer { code, description }) =
        serde_json::from_slice::<Answer>(answer).map_err(unexpected)?.error
    {
        return Err(ApiError::JetStream { code, description });
    }
    serde_json::from_slice(answer).map_err(unexpected)
}

impl Connection {
    pub(crate) async fn api<T: DeserializeOwned>(
        &self,
        call: &str,
        body: &impl Serialize,
    ) -> Result<T, ApiError> {
        let subject = format!("$JS.API.{call}");
        let body = serde_json::to_vec(body).expect("requests can be written as JSON");
        let answer = self.request_repeatedly(&subject, body.into()).await?;
        decode(&subject, &answer.payload)
    }

    /// Like [`Self::api`], for calls that have another effect the second time.
    pub(crate) async fn api_once<T: DeserializeOwned>(
        &self,
        call: &str,
        body: &impl Serialize,
    ) -> Result<T, ApiError> {
        let subject = format!("$JS.API.{call}");
        let body = serde_json::to_vec(body).expect("requests can be written as JSON");
        let answer = self.request(&subject, None, body.into()).await?;
        decode(&subject, &answer.payload)
    }

    pub(crate) async fn stream_info(&self, stream: &str) -> Result<Info, ApiError> {
        self.api(&format!("STREAM.INFO.{stream}"), &json!({})).await
    }

    pub(crate) async fn create_stream(&self, config: &Config) -> Result<Info, ApiError> {
        self.api(&format!("STREAM.CREATE.{}", config.name), config).await
    }

    pub(crate) async fn update_stream(&self, config: &Config) -> Result<Info, ApiError> {
        self.api(&format!("STREAM.UPDATE.{}", config.name), config).await
    }

    /// The subjects of the stream that match a filter.
    pub(crate) async fn subjects(&self, stream: &str, filter: &str) -> Result<Vec<String>, ApiError> {
        /// The server returns at most this number at once.
        const PAGE: usize = 100_000;
        let mut all = Vec::new();
        loop {
            let call = format!("STREAM.INFO.{stream}");
            let page: SubjectsAnswer =
                self.api(&call, &json!({"subjects_filter": filter, "offset": all.len()})).await?;
            let subjects = page.state.subjects.unwrap_or_default();
            let count = subjects.len();
            all.extend(subjects.into_keys());
            if count < PAGE {
                return Ok(all);
            }
        }
    }

    /// Stores a message and returns its sequence. With `expected`, only if that is the sequence of the
    /// subject's last message, or 0 if it has none.
    pub(crate) async fn publish(
        &self,
        subject: &str,
        payload: Bytes,
        expected: Option<u64>,
    ) -> Result<u64, ApiError> {
        let headers = expected.map(|sequence| {
            let mut headers = HeaderMap::new();
            headers.insert("Nats-Expected-Last-Subject-Sequence", sequence.to_string().as_str());
            headers
        });
        let started = Instant::now();
        loop {
            let answer = self.request(subject, headers.clone(), payload.clone()).await?;
            match decode::<PublishAck>(subject, &answer.payload) {
                // The caller would not find the other message yet, and could only try the same again.
                Err(error)
                    if error.has_code(ApiError::SUBJECT_IN_FLIGHT)
                        && started.elapsed() < self.answer_within =>
                {
                    tokio::time::sleep(REPLICATION_TIME).await;
                }
                decided => return Ok(decided?.sequence),
            }
        }
    }

    /// The last message of a subject, as the stream's leader has it. The subject may have wildcards.
    pub(crate) async fn last(&self, stream: &str, subject: &str) -> Result<Option<StreamMessage>, ApiError> {
        self.message(stream, &json!({"last_by_subj": subject})).await
    }

    /// The message with this sequence, as the stream's leader has it.
    pub(crate) async fn at_sequence(
        &self,
        stream: &str,
        sequence: u64,
    ) -> Result<Option<StreamMessage>, ApiError> {
        self.message(stream, &json!({"seq": sequence})).await
    }

    async fn message(
        &self,
        stream: &str,
        wanted: &serde_json::Value,
    ) -> Result<Option<StreamMessage>, ApiError> {
        #[derive(Deserialize)]
        struct Found {
            message: RawMessage,
        }
        match self.api::<Found>(&format!("STREAM.MSG.GET.{stream}"), wanted).await {
            Ok(Found { message }) => message
                .try_into()
                .map(Some)
                .map_err(|error| ApiError::NoAnswer(format!("a message cannot be decoded: {error}"))),
            Err(error) if error.has_code(ApiError::MESSAGE_NOT_FOUND) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The payload of a message that does not change, from any replica that has it.
    pub(crate) async fn payload(
        &self,
        stream: &str,
        wanted: &serde_json::Value,
    ) -> Result<Option<Bytes>, ApiError> {
        let subject = format!("$JS.API.DIRECT.GET.{stream}");
        let body = serde_json::to_vec(wanted).expect("a request can be written as JSON");
        match self.request_repeatedly(&subject, body.into()).await {
            Ok(answer) if answer.status.is_none_or(|status| status == StatusCode::OK) => {
                Ok(Some(answer.payload))
            }
            // The replica may lag, and the stream may have been created without direct access.
            Ok(_) | Err(ApiError::NoResponders(_)) => {
                Ok(self.message(stream, wanted).await?.map(|message| message.payload))
            }
            Err(error) => Err(error),
        }
    }

    /// Removes messages of a subject, which may have wildcards.
    pub(crate) async fn purge(&self, stream: &str, subject: &str, removed: Removed) -> Result<(), ApiError> {
        let body = match removed {
            Removed::All => json!({"filter": subject}),
            Removed::Before(sequence) => json!({"filter": subject, "seq": sequence}),
            Removed::AllButLast(count) => json!({"filter": subject, "keep": count}),
        };
        self.api::<serde_json::Value>(&format!("STREAM.PURGE.{stream}"), &body).await.map(|_| ())
    }
}

/// Which messages are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removed {
    All,
    /// The messages before this sequence, which must not be 0.
    Before(u64),
    AllButLast(u64),
}
