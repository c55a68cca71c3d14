"""Prints the official OTLP protos as a descriptor set, which the tests use to decode requests."""

import sys

from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from opentelemetry.proto.collector.metrics.v1 import metrics_service_pb2
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2


def add(files: FileDescriptorSet, file: FileDescriptor) -> None:
    """Adds a file after the files that it imports, unless it is already in the set."""
    if all(known.name != file.name for known in files.file):
        for imported in file.dependencies:
            add(files, imported)
        files.file.add().ParseFromString(file.serialized_pb)


protos = FileDescriptorSet()
add(protos, trace_service_pb2.DESCRIPTOR)
add(protos, metrics_service_pb2.DESCRIPTOR)
sys.stdout.buffer.write(protos.SerializeToString())
