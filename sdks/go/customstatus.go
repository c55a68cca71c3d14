package callboard

import (
	"context"
	"encoding/json/jsontext"
	"iter"
)

// CustomStatus identifies the status value, of the type T, that the runs of a workflow set.
type CustomStatus[T any] struct{ workflow string }

// NewCustomStatus declares the custom status of a workflow.
func NewCustomStatus[T any](workflow string) CustomStatus[T] { return CustomStatus[T]{workflow} }

// Set is [Workflow.SetStatus] with a checked type.
func (s CustomStatus[T]) Set(wf *Workflow, value T) error { return wf.SetStatus(value) }

// Get returns a run's custom status, or the zero value if it has none.
func (s CustomStatus[T]) Get(ctx context.Context, c *Client, id string, opts ...Option) (T, error) {
	payload, err := NewAction[None, *Payload](s.workflow, "customStatus").Call(ctx, c, id, None{}, opts...)
	if err != nil {
		return *new(T), err
	}
	return decodeStored[T]("status", payload)
}

// StatusUpdate is the state of a watched run.
type StatusUpdate[T any] struct {
	Status       string // such as "running"
	CustomStatus T
}

// Watch returns an iterator that yields a run's state once the run exists, and again after changes. It may skip
// intermediate values, and ends with the run. An error, such as the end of ctx, is the last item.
func (s CustomStatus[T]) Watch(ctx context.Context, c *Client, id string, opts ...Option) iter.Seq2[StatusUpdate[T], error] {
	query := NewQuery[map[string]string, StatusUpdate[jsontext.Value]](s.workflow, "runStatus")
	return func(yield func(StatusUpdate[T], error) bool) {
		for page, err := range query.Watch(ctx, c, map[string]string{"id": id}, opts...) {
			if err != nil {
				yield(StatusUpdate[T]{}, err)
				return
			}
			for _, row := range page.Rows {
				update := StatusUpdate[T]{Status: row.Status}
				if len(row.CustomStatus) > 0 {
					update.CustomStatus, err = decodeStored[T]("status", &Payload{ContentType: mediaJSON, Data: row.CustomStatus})
				}
				isActive := row.Status == "running" || row.Status == "blocked" || row.Status == "compensating"
				if !yield(update, err) || err != nil || !isActive {
					return
				}
			}
		}
	}
}
