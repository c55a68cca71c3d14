package callboard

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/internal/exactjson"
)

const adHocAction = "$query"

// Query identifies a query over all actors of a type. The node runs it without a host.
//
// P is a struct or map with the parameters, or [None]. R is a [Row] for SELECT *, and otherwise has the columns.
type Query[P, R any] struct{ actorType, name, sql string }

// NewQuery refers to a query that the type declares in Type.Queries.
func NewQuery[P, R any](actorType, name string) Query[P, R] {
	return Query[P, R]{actorType: actorType, name: name}
}

// SQL returns an ad-hoc query, which needs the viewer role. Outside actions, actorType may be "" if the text has FROM.
func SQL[R any](actorType, text string) Query[any, R] {
	return Query[any, R]{actorType, adHocAction, text}
}

// Name returns the query's name.
func (q Query[P, R]) Name() string { return q.name }

// Call returns one page, which includes every acknowledged write. [Cursor] and [PageSize] select the page.
func (q Query[P, R]) Call(ctx context.Context, c *Client, parameters P, opts ...Option) (Page[R], error) {
	request, err := q.request(parameters, opts)
	if err != nil {
		return Page[R]{}, err
	}
	return new(pageDecoder[R]).next(request.call(ctx, c))
}

// Ask is like Call, for actions. The page does not include the turn's own changes.
func (q Query[P, R]) Ask(t Turn, parameters P, opts ...Option) (Page[R], error) {
	request, err := q.request(parameters, opts)
	if err != nil {
		return Page[R]{}, err
	}
	return new(pageDecoder[R]).next(request.ask(t))
}

// All returns an iterator over the rows of all pages. An error is the last item. The pages are not one snapshot.
func (q Query[P, R]) All(ctx context.Context, c *Client, parameters P, opts ...Option) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		page, err := q.Call(ctx, c, parameters, opts...)
		for err == nil {
			for _, row := range page.Rows {
				if !yield(row, nil) {
					return
				}
			}
			if page.NextCursor == "" {
				return
			}
			page, err = q.Call(ctx, c, parameters, append(slices.Clip(opts), Cursor(page.NextCursor))...)
		}
		yield(*new(R), err)
	}
}

// Watch returns an iterator that yields one page, and the whole page again after it changes. It reconnects after a
// broken connection. The timeout applies only to the first page. An error, such as the end of ctx, is the last item.
func (q Query[P, R]) Watch(ctx context.Context, c *Client, parameters P, opts ...Option) iter.Seq2[Page[R], error] {
	return func(yield func(Page[R], error) bool) {
		request, err := q.request(parameters, opts)
		if err == nil {
			var decoder pageDecoder[R]
			err = request.watch(ctx, c, func(payload *Payload) bool {
				page, err := decoder.next(payload, nil)
				return yield(page, err) && err == nil
			})
		}
		if err != nil {
			yield(Page[R]{}, err)
		}
	}
}

// request moves the options that the node expects in the argument there.
func (q Query[P, R]) request(parameters P, opts []Option) (*readRequest, error) {
	argument, err := encodeParameters(parameters)
	if err != nil {
		return nil, invalidCall(err)
	}
	allowed := queryOptions
	if q.name == adHocAction {
		argument, allowed = map[string]any{"sql": q.sql, "parameters": argument}, adHocOptions
	}
	request := &readRequest{target: ActorID{Type: q.actorType}, name: q.name, argument: argument}
	for _, option := range opts {
		if err := option.check(allowed); err != nil {
			return nil, invalidCall(err)
		} else if slices.Contains(readOptions, option.name) {
			request.opts = append(request.opts, option)
		} else {
			option.apply(&options{queryArgument: argument})
		}
	}
	return request, nil
}

func encodeParameters(parameters any) (map[string]any, error) {
	if _, isMessage := parameters.(proto.Message); isMessage {
		return nil, errors.New("the parameters are a protobuf message; use the generated query, or pass a struct")
	}
	data, err := exactjson.MarshalParameters("parameters", parameters)
	if err != nil {
		return nil, err
	}
	var fields map[string]jsontext.Value
	if exactjson.Unmarshal("parameters", data, &fields) != nil {
		return nil, fmt.Errorf("the parameters must be a struct or a map, not %T", parameters)
	}
	encoded := map[string]any{}
	for name, value := range fields {
		encoded[name] = value
	}
	return encoded, nil
}

// Cursor continues a query after the page that had this NextCursor. "" selects the first page.
func Cursor(cursor string) Option { return queryOption("Cursor", "cursor", cursor) }

// PageSize sets the number of rows in a page of a query, up to 1,000. The default is the query's LIMIT, or 100.
func PageSize(rows int) Option { return queryOption("PageSize", "pageSize", rows) }

// ListSize replaces [PageSize] for a list that grows. It sets the number of rows to read from one snapshot, up to 20,000.
func ListSize(rows int) Option { return queryOption("ListSize", "listSize", rows) }

// AllowScan lets an ad-hoc query read all actors if no index supports it.
func AllowScan() Option { return queryOption("AllowScan", "allowScan", true) }

// ScanBudget sets the number of actors that an ad-hoc query may read. The default is 100,000.
func ScanBudget(actors int) Option { return queryOption("ScanBudget", "scanBudget", actors) }

func queryOption[V comparable](name, field string, value V) Option {
	return Option{name, func(o *options) {
		if value != *new(V) {
			o.queryArgument[field] = value
		}
	}}
}

// ProtoQuery identifies a query method of a protobuf service. Fields of its messages select the page.
type ProtoQuery[In, Out proto.Message] struct{ actorType, name string }

// NewProtoQuery refers to a query method. Generated code calls it.
func NewProtoQuery[In, Out proto.Message](actorType, name string) ProtoQuery[In, Out] {
	return ProtoQuery[In, Out]{actorType, name}
}

// Name returns the query's name.
func (q ProtoQuery[In, Out]) Name() string { return q.name }

func (q ProtoQuery[In, Out]) request(in In, opts []Option) *readRequest {
	return &readRequest{ActorID{Type: q.actorType}, q.name, proto.Clone(in), opts}
}

// Call is like [Query.Call].
func (q ProtoQuery[In, Out]) Call(ctx context.Context, c *Client, in In, opts ...Option) (Out, error) {
	return decodeReply[Out](q.request(in, opts).call(ctx, c))
}

// Ask is like [Query.Ask].
func (q ProtoQuery[In, Out]) Ask(t Turn, in In, opts ...Option) (Out, error) {
	return decodeReply[Out](q.request(in, opts).ask(t))
}

// Watch is like [Query.Watch].
func (q ProtoQuery[In, Out]) Watch(ctx context.Context, c *Client, in In, opts ...Option) iter.Seq2[Out, error] {
	return func(yield func(Out, error) bool) {
		if err := q.request(in, opts).watch(ctx, c, func(payload *Payload) bool {
			reply, err := decodeReply[Out](payload, nil)
			return yield(reply, err) && err == nil
		}); err != nil {
			yield(*new(Out), err)
		}
	}
}
