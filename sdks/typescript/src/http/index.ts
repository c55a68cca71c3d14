/** Runs JSON actors behind an HTTP endpoint, to which `callboard proxy` sends turns. This entry point does not load gRPC. */
export * from "../common.js";
export type { EndpointOptions } from "./endpoint.js";
export { fetchHandler } from "./fetch-handler.js";
export { endpointAddress, requestListener } from "./request-listener.js";
