//! Loads one side of a schema comparison, from files or from a node.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use callboard_proto::control::v1::GetActorTypeRequest;
use callboard_schema::{compat, descriptors::Descriptors, editions::RawSet};
use callboard_sdk_gen::{
    frontend::{descriptor_set, sources},
    model::ServiceKind,
};
use callboard_types::evolution::{Interface, Policy, Signature};
use prost::Message as _;
use prost_reflect::DescriptorPool;

use crate::{
    args::Global,
    commands::{generate::to_failure, types::evolution},
    failure::{Exit, Failure},
};

/// Schemas by type name.
pub(super) type Schemas = BTreeMap<String, Schema>;

pub(super) struct Schema {
    pub(super) interface: Interface,
    pub(super) pool: DescriptorPool,
    pub(super) policy: Policy,
    /// False if the state's message type is declared only in the host's code.
    pub(super) names_state: bool,
}

/// The services of a proto file, a folder or a descriptor set.
pub(super) fn files(path: &Path, includes: &[PathBuf]) -> Result<Schemas, Failure> {
    let model = if path.is_dir() || path.extension().is_some_and(|it| it == "proto") {
        let folder = if path.is_dir() { Some(path) } else { path.parent() };
        let folder = folder.filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
        // Search the directory of these protos first, so that imports do not resolve to the other version's files.
        let import_root =
            includes.iter().find(|it| path.starts_with(it)).map_or(folder, PathBuf::as_path);
        sources::compile(&[path.to_owned()], &[&[import_root.to_owned()], includes].concat())
    } else {
        descriptor_set::read(path, &[])
    };
    let model = model.map_err(|error| to_failure(&error))?;
    let mut files: Vec<Vec<u8>> = model.files().iter().map(|it| it.descriptor.clone()).collect();
    // Add Callboard's own proto files. The generator converts Spawn's options to Callboard's, but protos that were
    // written for Spawn do not import the files that define Callboard's options.
    let protocol = pool(callboard_proto::FILE_DESCRIPTOR_SET)?;
    files.extend(
        protocol.files().filter(|it| model.file(it.name()).is_none()).map(|it| it.encode_to_vec()),
    );
    let pool = pool(&RawSet { file: files }.encode_to_vec())?;
    let mut schemas = Schemas::new();
    for service in model.targets().flat_map(|file| &file.services) {
        let mut interface =
            Interface { service: service.full_name.clone(), ..Interface::default() };
        compat::add_methods(&mut interface, &pool);
        let mut name = &service.name;
        if let ServiceKind::Actor(actor) = &service.kind {
            name = &actor.type_name;
            interface.state_type = actor.state_type.clone().unwrap_or_default();
        }
        if schemas.contains_key(name) {
            name = &service.full_name;
        }
        let names_state = service.kind != ServiceKind::Plain;
        schemas.insert(
            name.clone(),
            Schema { interface, pool: pool.clone(), policy: Policy::default(), names_state },
        );
    }
    Ok(schemas)
}

/// Fetches the registered schemas of the types that appear in `other`.
pub(super) async fn registered(global: &Global, other: &Schemas) -> Result<Schemas, Failure> {
    let connection = global.connect().await?;
    let mut schemas = Schemas::new();
    for name in other.keys() {
        let request = GetActorTypeRequest {
            system: global.system.clone(),
            r#type: name.clone(),
            ..Default::default()
        };
        let response = match connection.call(connection.types().get_actor_type(request)).await {
            Err(failure) if failure.exit() == Exit::NotFound => {
                // Report this, because a mistyped system looks the same as a first deployment.
                global.reporter().note(&format!(
                    "system {:?} has no type {name} to compare with",
                    global.system
                ));
                continue;
            }
            found => found?,
        };
        let evolution = evolution::get(&connection, &global.system, name).await?;
        let pool = pool(&response.descriptor_set)?;
        let policy = evolution::policy(evolution.policy());
        let definition = response.r#type.and_then(|it| it.definition).unwrap_or_default();
        let actions = definition.actions.into_iter().map(|action| {
            let input_type = action.input_type;
            let output_type = action.output_type;
            (action.name, Signature { input_type, output_type, streaming: action.streaming })
        });
        let mut interface = Interface {
            service: definition.service,
            state_type: evolution.state_type,
            state_version: evolution.state_version,
            actions: actions.collect(),
            removed: evolution.removed.into_iter().collect(),
        };
        compat::add_methods(&mut interface, &pool);
        schemas.insert(name.clone(), Schema { interface, pool, policy, names_state: true });
    }
    Ok(schemas)
}

fn pool(set: &[u8]) -> Result<DescriptorPool, Failure> {
    let pool = Descriptors::read(set).map(|descriptors| descriptors.pool().clone());
    pool.map_err(|error| Failure::new(Exit::Other, "DESCRIPTORS", error.message))
}
