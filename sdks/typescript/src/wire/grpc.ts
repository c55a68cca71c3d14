/**
 * The only module that loads grpc-js. This ensures that bundled-require.ts runs first. package.json lists both files
 * under "sideEffects", so that bundlers keep the import.
 */
import "./bundled-require.js";

export { Client, connectivityState, credentials, Metadata } from "@grpc/grpc-js";
