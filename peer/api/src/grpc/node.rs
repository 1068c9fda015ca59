//! The gRPC service `sorcha.peer.v1.Node`, for applications beside the peer. Most methods only unpack the
//! request and call a function that the REST API shares. The permission of a method is checked before, see
//! `permissions.rs`.

use std::pin::Pin;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use sorcha_peer_core::event::Privacy;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::TxId;
use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;
use sorcha_peer_cursors::SetAside;
use sorcha_peer_cursors::failover::PARKED_MAX;
use sorcha_proto::v1;
use sorcha_proto::v1::node_server::Node;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status, Streaming};

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind, GrpcResult};
use crate::grpc::submit_stream;
use crate::manage::{admin_events, bans, drain, members, outbox, ping, status};
use crate::publish::ack_level::AckLevel;
use crate::publish::preview;
use crate::publish::submit::{self, CompleteSubmission};
use crate::registers::{self, label_warnings};
use crate::state::LocalApi;
use crate::store_reads::{BODY_CHUNK_BYTES_MAX, BodyReader, check_not_erased};
use crate::subscribe::take_request::{BatchResult, read_lease, read_results};
use crate::subscribe::{batches, cursors, parked, subscription};
use crate::transactions::lookup::{self, IdPrefix};
use crate::transactions::register_filter::FILTER_MAX;
use crate::transactions::{open_registers, search, trace};
use crate::{problems, view};

/// Bytes of a message besides its body: register, key, framing.
const OVERHEAD_BYTES: usize = 64 * 1024;
/// Bytes of a body in one message. Larger bodies are sent in parts.
const WHOLE_BODY_BYTES_MAX: u64 = (MESSAGE_BYTES_MAX - OVERHEAD_BYTES) as u64;
/// The default limit of gRPC clients.
pub(super) const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn parse_ids(request: &Request<v1::OutboxIds>) -> Result<Vec<TxId>, ApiError> {
    request.get_ref().ids.iter().map(|id| outbox::parse_id("ids", id)).collect()
}

fn parse_parked(request: &Request<v1::ParkedIds>) -> Result<(&str, Vec<IdPrefix>), ApiError> {
    let v1::ParkedIds { cursor, ids } = request.get_ref();
    if ids.len() > PARKED_MAX {
        let message = format!("{} ids are too many: name at most {PARKED_MAX}", ids.len());
        return Err(ApiError::invalid("ids", message));
    }
    Ok((cursor, ids.iter().map(|id| IdPrefix::from_bytes(id)).collect::<Result<_, _>>()?))
}

#[derive(Debug)]
pub(super) struct NodeService {
    pub(super) api: Arc<LocalApi>,
}

impl NodeService {
    fn context<T>(&self, request: &Request<T>) -> RequestContext {
        RequestContext::new(&self.api, request.extensions())
    }

    async fn submit_one(
        &self,
        request: Request<v1::SubmitRequest>,
        privacy: Privacy,
    ) -> GrpcResult<v1::SubmitResponse> {
        let context = self.context(&request);
        let submitted = submit::read_caller_time(request.metadata().as_ref());
        let v1::SubmitRequest { register, body, idempotency_key, holders, wait_ms, outside, headers } =
            request.into_inner();
        let level = AckLevel::new(&self.api.node, holders, &outside, wait_ms.into())?;
        let headers = Headers::new(headers).map_err(ApiError::from)?;
        context.access.admit_submission()?;
        let body = self.api.body_budget.reserve(&context.access, body)?;
        let submission =
            CompleteSubmission { register, body, headers, idempotency_key, submitted, level, privacy };
        let answer = submit::submit_one(&context, submission).await?;
        let metadata = MetadataMap::from_headers(submit::failover_headers(answer.is_stranded));
        Ok(Response::from_parts(metadata, answer.response, Extensions::new()))
    }
}

#[tonic::async_trait]
impl Node for NodeService {
    type GetReturnedBodyStream = ResponseStream<v1::BodyPart>;
    type SubmitPrivateStreamStream = ResponseStream<v1::SubmitResponse>;
    type SubmitStreamStream = ResponseStream<v1::SubmitResponse>;
    type SubscribeStream = ResponseStream<v1::SubscribeEvent>;
    type WatchEventsStream = ResponseStream<v1::Event>;

    async fn submit(&self, request: Request<v1::SubmitRequest>) -> GrpcResult<v1::SubmitResponse> {
        self.submit_one(request, Privacy::Optional).await
    }

    async fn submit_private(&self, request: Request<v1::SubmitRequest>) -> GrpcResult<v1::SubmitResponse> {
        self.submit_one(request, Privacy::Required).await
    }

    async fn drain(&self, request: Request<v1::DrainRequest>) -> GrpcResult<v1::DrainResponse> {
        let actor = self.context(&request).actor();
        Ok(Response::new(drain::drain(&self.api.node, actor, request.into_inner()).await?))
    }

    async fn resume(&self, request: Request<v1::ResumeRequest>) -> GrpcResult<v1::Status> {
        let context = self.context(&request);
        drain::resume(&context.node, context.actor()).await?;
        Ok(Response::new(status::status(&context).await?))
    }

    async fn submit_stream(
        &self,
        request: Request<Streaming<v1::SubmitPart>>,
    ) -> GrpcResult<Self::SubmitStreamStream> {
        Ok(Response::new(Box::pin(submit_stream::start(self.context(&request), request, Privacy::Optional)?)))
    }

    async fn submit_private_stream(
        &self,
        request: Request<Streaming<v1::SubmitPart>>,
    ) -> GrpcResult<Self::SubmitPrivateStreamStream> {
        Ok(Response::new(Box::pin(submit_stream::start(self.context(&request), request, Privacy::Required)?)))
    }

    async fn check_labels(
        &self,
        request: Request<v1::CheckLabelsRequest>,
    ) -> GrpcResult<v1::CheckLabelsResponse> {
        let context = self.context(&request);
        let v1::CheckLabelsRequest { registers, register_patterns, submit_to, planned } =
            request.into_inner();
        if let Some(register) = submit_to {
            preview::check_register(&context, &register).await?;
        }
        let refused = preview::find_refusal(&context, &planned).await?;
        let (refused_index, refusal) = refused.map_or_default(|(index, error)| (index as u32, error.message));
        let [labels, patterns] = [registers, register_patterns]
            .map(|texts| texts.into_iter().take(FILTER_MAX).filter(|text| text.len() <= REGISTER_BYTES_MAX));
        let readable: Vec<String> = labels.filter(|label| context.access.may_read(label)).collect();
        let mut of_former = Vec::new();
        for label in &readable {
            of_former.extend(label_warnings::for_former_member(&context, label).await);
        }
        // Each label may be compared with thousands of names.
        let check = move || {
            let of_labels = readable.iter().filter_map(|label| label_warnings::for_reader(&context, label));
            let of_patterns = patterns.filter_map(|pattern| label_warnings::for_pattern(&context, &pattern));
            of_labels.chain(of_patterns).chain(of_former).collect::<Vec<String>>()
        };
        let warnings = tokio::task::spawn_blocking(check).await.map_err(|_| ApiError::draining())?;
        Ok(Response::new(v1::CheckLabelsResponse {
            warnings,
            accepts_patterns: true,
            refusal,
            refused_index,
        }))
    }

    async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> GrpcResult<Self::SubscribeStream> {
        let context = self.context(&request);
        Ok(Response::new(Box::pin(subscription::start_grpc_stream(context, request.into_inner()))))
    }

    async fn take(&self, request: Request<v1::TakeRequest>) -> GrpcResult<v1::Batch> {
        let context = self.context(&request);
        Ok(Response::new(batches::take(&context, request.into_inner().try_into()?).await?))
    }

    async fn extend_lease(&self, request: Request<v1::ExtendLeaseRequest>) -> GrpcResult<v1::LeaseExtension> {
        let context = self.context(&request);
        let v1::ExtendLeaseRequest { cursor, batch, lease_ms, processed, results, reason } =
            request.into_inner();
        let done = BatchResult { batch, results: read_results(&results, processed as usize, 0)?, reason };
        Ok(Response::new(batches::extend(&context, &cursor, done, read_lease(lease_ms)?).await?))
    }

    async fn resume_leases(&self, request: Request<v1::ResumeLeasesRequest>) -> GrpcResult<v1::Resumption> {
        let context = self.context(&request);
        let v1::ResumeLeasesRequest { take, batches: held } = request.into_inner();
        Ok(Response::new(batches::resume(&context, take.unwrap_or_default().try_into()?, &held).await?))
    }

    async fn move_cursor(&self, request: Request<v1::MoveCursorRequest>) -> GrpcResult<v1::Cursor> {
        let context = self.context(&request);
        let v1::MoveCursorRequest { cursor, to, to_unix_ms } = request.into_inner();
        let open =
            v1::SubscribeOpen { cursor, start: to, from_unix_ms: to_unix_ms, ..v1::SubscribeOpen::default() };
        Ok(Response::new(cursors::move_to(&context, &open).await?))
    }

    async fn park_failing(&self, request: Request<v1::ParkedIds>) -> GrpcResult<v1::SetAside> {
        let (cursor, ids) = parse_parked(&request)?;
        Ok(Response::new(parked::set_aside(&self.context(&request), cursor, SetAside::Park, &ids).await?))
    }

    async fn drop_failing(&self, request: Request<v1::ParkedIds>) -> GrpcResult<v1::SetAside> {
        let (cursor, ids) = parse_parked(&request)?;
        Ok(Response::new(parked::set_aside(&self.context(&request), cursor, SetAside::Drop, &ids).await?))
    }

    async fn release_leases(&self, request: Request<v1::ReleaseLeasesRequest>) -> GrpcResult<v1::Cursor> {
        let context = self.context(&request);
        Ok(Response::new(cursors::release(&context, &request.get_ref().cursor).await?))
    }

    async fn list_parked(
        &self,
        request: Request<v1::ListParkedRequest>,
    ) -> GrpcResult<v1::ParkedTransactions> {
        Ok(Response::new(parked::list(&self.context(&request), &request.get_ref().cursor).await?))
    }

    async fn retry_parked(&self, request: Request<v1::ParkedIds>) -> GrpcResult<v1::ParkedTransactions> {
        let (cursor, ids) = parse_parked(&request)?;
        Ok(Response::new(parked::retry(&self.context(&request), cursor, &ids).await?))
    }

    async fn drop_parked(&self, request: Request<v1::ParkedIds>) -> GrpcResult<v1::ParkedTransactions> {
        let (cursor, ids) = parse_parked(&request)?;
        Ok(Response::new(parked::discard(&self.context(&request), cursor, &ids).await?))
    }

    async fn get_transaction(
        &self,
        request: Request<v1::GetTransactionRequest>,
    ) -> GrpcResult<v1::Transaction> {
        let context = self.context(&request);
        let v1::GetTransactionRequest { id, header_only } = request.into_inner();
        let (stored, returned) =
            lookup::find_stored_or_returned(&context, &IdPrefix::from_bytes(&id)?).await?;
        let id = stored.envelope.id();
        let mut transaction = view::transaction(&stored);
        if !header_only {
            check_not_erased(self.api.node.store(), &stored)?;
            if transaction.body_bytes > WHOLE_BODY_BYTES_MAX {
                let message = format!(
                    "the body has {} bytes, too many for one message: use Subscribe or GET /v1/transactions/{id}/body, or request the header only",
                    transaction.body_bytes
                );
                return Err(ApiError::new(ErrorKind::Conflict, message).status());
            }
            if let Some(body) = returned {
                return Ok(Response::new(v1::Transaction { body, ..transaction }));
            }
            let mut body = bytes::BytesMut::with_capacity(transaction.body_bytes as usize);
            let mut reader = BodyReader::new(self.api.node.store().clone(), &stored);
            while let Some(chunk) = reader.next_chunk().await? {
                body.extend_from_slice(&chunk);
            }
            transaction.body = body.freeze();
        }
        Ok(Response::new(transaction))
    }

    async fn search_transactions(
        &self,
        request: Request<v1::SearchRequest>,
    ) -> GrpcResult<v1::SearchResponse> {
        let context = self.context(&request);
        Ok(Response::new(search::search(&context, request.into_inner()).await?))
    }

    async fn trace_transaction(&self, request: Request<v1::TraceRequest>) -> GrpcResult<v1::Trace> {
        let context = self.context(&request);
        let v1::TraceRequest { id, wait_ms } = request.into_inner();
        Ok(Response::new(trace::trace(&context, &IdPrefix::from_bytes(&id)?, wait_ms.into()).await?))
    }

    async fn ping(&self, request: Request<v1::PingRequest>) -> GrpcResult<v1::PingResponse> {
        let v1::PingRequest { who, wait_ms } = request.into_inner();
        Ok(Response::new(ping::ping(&self.api.node, &who, wait_ms.into()).await?))
    }

    async fn get_holders(&self, request: Request<v1::GetHoldersRequest>) -> GrpcResult<v1::Holders> {
        let context = self.context(&request);
        let v1::GetHoldersRequest { id, wanted, wait_ms } = request.into_inner();
        let id = IdPrefix::from_bytes(&id)?;
        Ok(Response::new(trace::holders(&context, &id, wanted.into(), wait_ms.into()).await?))
    }

    async fn list_outbox(&self, request: Request<v1::ListOutboxRequest>) -> GrpcResult<v1::Outbox> {
        let v1::ListOutboxRequest { limit, all_ids } = request.into_inner();
        if all_ids {
            return Ok(Response::new(outbox::list_ids(&self.api.node, outbox::LISTED_IDS_MAX).await?));
        }
        Ok(Response::new(outbox::list(&self.api.node, limit.into()).await?))
    }

    async fn retry_outbox(&self, request: Request<v1::OutboxIds>) -> GrpcResult<v1::Outbox> {
        Ok(Response::new(outbox::retry(&self.api.node, parse_ids(&request)?).await?))
    }

    async fn discard_outbox(&self, request: Request<v1::OutboxIds>) -> GrpcResult<v1::Outbox> {
        Ok(Response::new(outbox::discard(&self.context(&request), parse_ids(&request)?).await?))
    }

    async fn list_quarantine(
        &self,
        request: Request<v1::ListQuarantineRequest>,
    ) -> GrpcResult<v1::Quarantine> {
        Ok(Response::new(status::quarantine(&self.api.node, request.into_inner().retry).await?))
    }

    async fn list_cursors(&self, request: Request<v1::ListCursorsRequest>) -> GrpcResult<v1::Cursors> {
        let context = self.context(&request);
        Ok(Response::new(cursors::list(&context).await?))
    }

    async fn delete_cursor(&self, request: Request<v1::DeleteCursorRequest>) -> GrpcResult<v1::Cursors> {
        let context = self.context(&request);
        Ok(Response::new(cursors::delete(&context, &request.into_inner().name).await?))
    }

    async fn get_returned_body(
        &self,
        request: Request<v1::GetTransactionRequest>,
    ) -> GrpcResult<Self::GetReturnedBodyStream> {
        let context = self.context(&request);
        let id = IdPrefix::from_bytes(&request.into_inner().id)?;
        let (_, Some(body)) = lookup::find_stored_or_returned(&context, &id).await? else {
            let message = "the transaction has not returned to the outbox: use GetTransaction or Subscribe";
            return Err(ApiError::new(ErrorKind::Conflict, message).status());
        };
        let parts = (0..body.len().max(1)).step_by(BODY_CHUNK_BYTES_MAX).map(move |from| {
            let to = body.len().min(from + BODY_CHUNK_BYTES_MAX);
            v1::BodyPart { position: 0, body: body.slice(from..to), more: to < body.len() }
        });
        Ok(Response::new(Box::pin(futures::stream::iter(parts).map(Ok))))
    }

    async fn list_registers(
        &self,
        request: Request<v1::ListRegistersRequest>,
    ) -> GrpcResult<v1::ListRegistersResponse> {
        let context = self.context(&request);
        Ok(Response::new(registers::list(&context, &request.into_inner().short_name, usize::MAX).await?))
    }

    async fn list_open_registers(
        &self,
        request: Request<v1::ListOpenRegistersRequest>,
    ) -> GrpcResult<v1::OpenRegisters> {
        let context = self.context(&request);
        Ok(Response::new(open_registers::list(&context, request.into_inner()).await?))
    }

    async fn get_register(&self, request: Request<v1::GetRegisterRequest>) -> GrpcResult<v1::RegisterInfo> {
        let context = self.context(&request);
        Ok(Response::new(registers::get(&context, &request.into_inner().name).await?))
    }

    async fn create_open_register(
        &self,
        request: Request<v1::CreateOpenRegisterRequest>,
    ) -> GrpcResult<v1::CreateOpenRegisterResponse> {
        let context = self.context(&request);
        registers::open::create(&context, request.into_inner().name).await?;
        Ok(Response::new(v1::CreateOpenRegisterResponse {}))
    }

    async fn create_register(
        &self,
        request: Request<v1::CreateRegisterRequest>,
    ) -> GrpcResult<v1::RegisterInfo> {
        let context = self.context(&request);
        Ok(Response::new(registers::create(&context, request.into_inner()).await?))
    }

    async fn add_to_register(
        &self,
        request: Request<v1::AddToRegisterRequest>,
    ) -> GrpcResult<v1::RegisterInfo> {
        let context = self.context(&request);
        Ok(Response::new(registers::add(&context, request.into_inner()).await?))
    }

    async fn remove_from_register(
        &self,
        request: Request<v1::RemoveFromRegisterRequest>,
    ) -> GrpcResult<v1::RegisterInfo> {
        let context = self.context(&request);
        Ok(Response::new(registers::remove(&context, request.into_inner()).await?))
    }

    async fn set_register_retention(
        &self,
        request: Request<v1::SetRegisterRetentionRequest>,
    ) -> GrpcResult<v1::RegisterInfo> {
        let context = self.context(&request);
        Ok(Response::new(registers::set_retention(&context, request.into_inner()).await?))
    }

    async fn recover_register(
        &self,
        request: Request<v1::RecoverRegisterRequest>,
    ) -> GrpcResult<v1::RegisterInfo> {
        let context = self.context(&request);
        Ok(Response::new(registers::recover(&context, request.into_inner()).await?))
    }

    async fn preview_register_change(
        &self,
        request: Request<v1::PreviewRegisterChangeRequest>,
    ) -> GrpcResult<v1::RegisterChangePreview> {
        let context = self.context(&request);
        Ok(Response::new(registers::preview(&context, request.into_inner()).await?))
    }

    async fn leave_register(
        &self,
        request: Request<v1::LeaveRegisterRequest>,
    ) -> GrpcResult<v1::LeftRegister> {
        let context = self.context(&request);
        Ok(Response::new(registers::leave(&context, request.into_inner()).await?))
    }

    async fn rejoin_register(
        &self,
        request: Request<v1::RejoinRegisterRequest>,
    ) -> GrpcResult<v1::RegisterInfo> {
        let context = self.context(&request);
        Ok(Response::new(registers::rejoin(&context, &request.into_inner().name).await?))
    }

    async fn erase(&self, request: Request<v1::EraseRequest>) -> GrpcResult<v1::ErasureInfo> {
        let context = self.context(&request);
        Ok(Response::new(registers::erasures::erase(&context, request.into_inner()).await?))
    }

    async fn list_erasures(&self, request: Request<v1::ListErasuresRequest>) -> GrpcResult<v1::Erasures> {
        let context = self.context(&request);
        let v1::ListErasuresRequest { name, limit } = request.into_inner();
        Ok(Response::new(registers::erasures::list(&context, &name, limit).await?))
    }

    async fn list_bans(&self, _: Request<v1::ListBansRequest>) -> GrpcResult<v1::Bans> {
        Ok(Response::new(bans::list(&self.api.node).await?))
    }

    async fn ban(&self, request: Request<v1::BanRequest>) -> GrpcResult<v1::Bans> {
        let context = self.context(&request);
        let v1::BanRequest { who, reason, duration_ms } = request.into_inner();
        Ok(Response::new(bans::ban(&context, &who, &reason, duration_ms).await?))
    }

    async fn unban(&self, request: Request<v1::UnbanRequest>) -> GrpcResult<v1::Bans> {
        Ok(Response::new(bans::unban(&self.context(&request), &request.get_ref().who).await?))
    }

    async fn get_status(&self, request: Request<v1::GetStatusRequest>) -> GrpcResult<v1::Status> {
        let context = self.context(&request);
        Ok(Response::new(status::status(&context).await?))
    }

    async fn list_problems(&self, request: Request<v1::ListProblemsRequest>) -> GrpcResult<v1::Problems> {
        Ok(Response::new(problems::list(&self.api, request.get_ref().all).await?))
    }

    async fn mute_problem(&self, request: Request<v1::MuteProblemRequest>) -> GrpcResult<v1::Problems> {
        let context = self.context(&request);
        let v1::MuteProblemRequest { code, subject, duration_ms } = request.into_inner();
        Ok(Response::new(problems::mute(&context, &code, &subject, duration_ms).await?))
    }

    async fn unmute_problem(&self, request: Request<v1::UnmuteProblemRequest>) -> GrpcResult<v1::Problems> {
        let context = self.context(&request);
        let v1::UnmuteProblemRequest { code, subject } = request.into_inner();
        Ok(Response::new(problems::unmute(&context, &code, &subject).await?))
    }

    async fn accept_loss(&self, request: Request<v1::AcceptLossRequest>) -> GrpcResult<v1::AcceptedLoss> {
        Ok(Response::new(status::accept_loss(&self.context(&request)).await?))
    }

    async fn list_peers(&self, request: Request<v1::ListPeersRequest>) -> GrpcResult<v1::ListPeersResponse> {
        let context = self.context(&request);
        Ok(Response::new(status::peers(&context).await?))
    }

    async fn list_members(
        &self,
        request: Request<v1::ListMembersRequest>,
    ) -> GrpcResult<v1::MembersResponse> {
        let context = self.context(&request);
        Ok(Response::new(members::list(&context).await?))
    }

    async fn list_admin_events(
        &self,
        request: Request<v1::ListAdminEventsRequest>,
    ) -> GrpcResult<v1::AdminEvents> {
        Ok(Response::new(admin_events::list(&self.api.node, request.into_inner()).await?))
    }

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> GrpcResult<Self::WatchEventsStream> {
        let context = self.context(&request);
        let v1::WatchEventsRequest { recent, past_only } = request.into_inner();
        let events = status::events(&context, recent as usize, !past_only).map(Ok);
        let end = (!past_only).then(|| Err(ApiError::draining().status()));
        Ok(Response::new(Box::pin(events.chain(futures::stream::iter(end)))))
    }
}
