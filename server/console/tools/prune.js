// Reduces a descriptor set to the methods that the console calls and the messages that they use. The descriptors are
// part of the JavaScript bundle. Without pruning, the bundle would be larger, and would have to be rebuilt after every
// change to the protocol.
import { readFileSync, writeFileSync } from "node:fs";

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

const METHODS = `
  GetIdentity ListSystems ListActorTypes GetActorType ListHosts
  ListActors GetActor DeactivateActor CancelCall ListRevisions GetRevision
  GetHealth WatchClusterStatus DrainNode UndrainNode
  GetActivity ListFailures TraceTurns
  ListDeadLetters RetryDeadLetter DropDeadLetter RetryDeadLetters DropDeadLetters
  ListSchedules PreviewSchedule PauseSchedule ResumeSchedule TriggerSchedule
  ListIndexes ListProjections
  Invoke StreamAction GetState Publish Subscribe
`.trim().split(/\s+/);

const [, , path = ""] = process.argv;
const { file: files } = fromBinary(FileDescriptorSetSchema, readFileSync(path));
const messages = new Map(files.flatMap((file) => file.messageType.map((message) => [`.${file.package}.${message.name}`, message])));
const own = files.filter(({ name }) => name.startsWith("callboard/") && !name.includes("/options/"));

/** @type {Set<string>} */
const reached = new Set();
for (const service of own.flatMap((file) => file.service)) {
  service.method = service.method.filter(({ name }) => METHODS.includes(name));
  for (const method of service.method) {
    // Only the node needs the permission options.
    delete method.options;
    reached.add(method.inputType).add(method.outputType);
  }
}
// Iterating a Set also visits the entries added during the loop.
for (const name of reached) {
  const message = messages.get(name);
  for (const part of message ? [message, ...message.nestedType] : []) part.field.forEach(({ typeName }) => reached.add(typeName));
}
for (const file of own) {
  file.messageType = file.messageType.filter(({ name }) => reached.has(`.${file.package}.${name}`));
  file.enumType = file.enumType.filter(({ name }) => reached.has(`.${file.package}.${name}`));
  file.dependency = file.dependency.filter((name) => !name.includes("/options/"));
  delete file.options;
}
const kept = [...files.filter(({ name }) => name.startsWith("google/")), ...own];
writeFileSync(path, toBinary(FileDescriptorSetSchema, create(FileDescriptorSetSchema, { file: kept })));
