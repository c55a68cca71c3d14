// Splits the partition ids of a connector's status. integrations/connectors/api/src/logs.rs defines them.

const IDS_PER_LOG = 10_000;

export interface Partition {
  /** `TOPIC/N` if the source reads several topics, and otherwise the number. */
  label: string;
  /** The fields of a seek request that select the partition. */
  selection: { topic?: string; partition: number };
}

/** `logs` has the topics by number. The registry omits it for a source that has only its first topic. */
export function partitionOf(id: string, logs: Record<string, string> = {}): Partition {
  const partition = Number(id) % IDS_PER_LOG;
  const topic = Object.keys(logs).length > 1 ? logs[Math.floor(Number(id) / IDS_PER_LOG)] : undefined;
  return { label: topic ? `${topic}/${partition}` : String(partition), selection: { topic, partition } };
}
