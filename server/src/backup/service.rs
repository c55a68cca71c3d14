//! Implements `callboard.control.v1.BackupService`.

use std::sync::Arc;

use callboard_proto::control::v1::{
    CreateBackupRequest, CreateBackupResponse, UploadBackupRequest, UploadBackupResponse,
    backup_service_server::BackupService,
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{CallError, ErrorKind, Target};
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use tonic::{Request, Response, Status};

use super::{AutomaticBackup, FullBackups, full::backup_failed};

#[derive(Clone, Debug)]
pub(crate) struct Backups {
    pub(crate) full: FullBackups,
    pub(crate) automatic: Option<Arc<AutomaticBackup>>,
}

#[tonic::async_trait]
impl BackupService for Backups {
    type CreateBackupStream = BoxStream<'static, Result<CreateBackupResponse, Status>>;

    async fn create_backup(
        &self,
        request: Request<CreateBackupRequest>,
    ) -> Result<Response<Self::CreateBackupStream>, Status> {
        AuthContext::of(&request).check(&Target::CLUSTER).map_err(|error| to_status(&error))?;
        let pieces = self.full.start().map_err(|error| to_status(&error))?;
        Ok(Response::new(pieces.map_err(|error| to_status(&error)).boxed()))
    }

    async fn upload_backup(
        &self,
        request: Request<UploadBackupRequest>,
    ) -> Result<Response<UploadBackupResponse>, Status> {
        AuthContext::of(&request).check(&Target::CLUSTER).map_err(|error| to_status(&error))?;
        let Some(backup) = &self.automatic else {
            let text = "the node has no backup.url; set it, or write a file with `callboard backup --full FILE`";
            return Err(to_status(&CallError::new(ErrorKind::InvalidArgument, text)));
        };
        backup.upload_now().await.map_err(|why| to_status(&backup_failed(why)))?;
        Ok(Response::new(UploadBackupResponse { url: backup.bucket.to_string() }))
    }
}
