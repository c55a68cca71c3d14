//! Reads the projections in a Spawn application's protos. A registration has neither their views nor their row messages.

use std::{fs, path::PathBuf, slice};

use bytes::Bytes;
use callboard::raw::variable;
use callboard_schema::options::spawn::{Projection, is_projection, is_sourceable};
use callboard_sdk_gen::{declarations::check_queries, frontend::sources};
use prost_reflect::DescriptorPool;

use super::wire::{self, Actor};

/// Spawn's setting for the directory of the protos, and its default.
const PATH_VARIABLE: &str = "PROXY_GRPC_INCLUDE_PROTOS_PATH";
const PATH_DEFAULT: &str = "priv/protos";
/// A file without any of these words has no options of a projection.
const PROJECTION_WORDS: [&str; 3] = ["PROJECTION", "subjects:", "actors.view)"];

/// The files that declare the application's projections and sourceable actors, with their imports.
pub(super) struct Protos {
    folder: PathBuf,
    pool: DescriptorPool,
}

impl Protos {
    /// Compiles the files if one of the actors is a projection. Other applications do not need valid protos.
    pub(super) fn load(actors: &[Actor]) -> Result<Self, String> {
        let folder = PathBuf::from(variable(PATH_VARIABLE).unwrap_or_else(|| PATH_DEFAULT.into()));
        let mut paths = Vec::new();
        if folder.is_dir()
            && let Err(error) = sources::add_protos(&folder, &mut paths)
        {
            tracing::warn!("cannot search the application's protos for projections: {error}");
        }
        // A text search selects the files, so that errors in unrelated protos do not matter.
        let mut has_projection = false;
        paths.retain(|path| {
            let text = String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
            let has_actor = text.contains("actors.actor)");
            let declares_projection = has_actor
                && PROJECTION_WORDS.iter().any(|word| text.contains(word))
                && actors.iter().any(|actor| text.contains(actor.name()));
            has_projection |= declares_projection;
            declares_projection || (has_actor && text.contains("sourceable"))
        });
        if !has_projection {
            return Ok(Self { folder, pool: DescriptorPool::new() });
        }
        let pool = sources::descriptors(&paths, slice::from_ref(&folder)).map_err(|error| {
            format!("the protos in {} do not compile: {error}", folder.display())
        })?;
        Ok(Self { folder, pool })
    }

    /// Returns the actor's projection, if it is one. As in Spawn, the proto overrides the kind in the registration.
    pub(super) fn projection(&self, actor: &Actor) -> Result<Option<Projection>, String> {
        let name = actor.name();
        let Some(service) = self.pool.services().find(|it| it.name() == name && is_projection(it))
        else {
            // Reading an ordinary service rejects the options that only a projection can have.
            for service in self.pool.services().filter(|it| it.name() == name) {
                Projection::read(&service)
                    .map_err(|error| format!("the actor {name:?}: {error}"))?;
            }
            if actor.settings.as_ref().is_none_or(|it| it.kind != wire::KIND_PROJECTION) {
                return Ok(None);
            }
            return Err(format!(
                "the actor {name:?} is a PROJECTION, but no proto in {} has a service of that name and kind; set \
                 {PATH_VARIABLE} to the directory of the application's protos",
                self.folder.display()
            ));
        };
        let refuse =
            |error| format!("the projection {name:?} in {}: {error}", service.parent_file().name());
        let Some(projection) = Projection::read(&service).map_err(refuse)? else { return Ok(None) };
        let row = projection.id.parent_message().full_name();
        match check_queries(&service, name, row, &projection.declarations).into_iter().next() {
            Some(error) => Err(refuse(error)),
            None => Ok(Some(projection)),
        }
    }

    /// Checks that one of the application's own actors can be a source of the projection `name`.
    pub(super) fn check_source(&self, name: &str, source: &Actor) -> Result<(), String> {
        let settings = source.settings.clone().unwrap_or_default();
        let is_declared =
            self.pool.services().any(|it| it.name() == source.name() && is_sourceable(&it));
        let missing = if !is_declared && !settings.projection.is_some_and(|it| it.sourceable) {
            "sourceable"
        } else if !settings.stateful || settings.kind == wire::KIND_POOLED {
            "stateful"
        } else {
            return Ok(());
        };
        Err(format!(
            "the projection {name:?} has the actor {:?} in 'subjects', which is not '{missing}'; make that actor {missing}",
            source.name()
        ))
    }

    pub(super) fn descriptor_set(&self) -> Bytes {
        self.pool.encode_to_vec().into()
    }
}
