// test.sh runs this file with the code that it generates for sdk-gen/tests/matrix.

package main

import (
	"testing"

	"callboard.invalid/callboard/callboardtest"
	actors "example.com/shop/gen/matrix/actors/v1"
	"example.com/shop/gen/matrix/keywords"
	"example.com/shop/gen/matrix/legacy"
	"example.com/shop/gen/matrix/routes"
	"example.com/shop/gen/matrix/streams"
)

type echo struct{}

func (echo) Write(ctx *actors.ScratchContext[[]string], in *actors.Request) (*actors.Reply, error) {
	*ctx.State = append(*ctx.State, in.Text)
	return actors.ResizerResizeAction.Ask(ctx, "", in)
}

func (echo) Resize(_ *actors.ResizerContext, in *actors.Request) (*actors.Reply, error) {
	return &actors.Reply{Text: in.Text}, nil
}

func TestANodeAcceptsGeneratedTypes(t *testing.T) {
	node := callboardtest.Start(t,
		actors.NewScratchType(echo{}),
		actors.NewResizerType(echo{}),
		// These types are only registered.
		keywords.NewKeywordsType(struct{ keywords.KeywordsActor }{}),
		legacy.NewJoeType(struct{ legacy.JoeActor }{}),
		routes.NewPageType(struct{ routes.PageActor[int] }{}),
		streams.NewJournalType(struct{ streams.JournalActor[int] }{}),
	)
	reply, err := actors.NewScratchRef(node.Client, "k").Write(t.Context(), &actors.Request{Key: "k", Text: "hello"})
	if reply.GetText() != "hello" {
		t.Errorf("got %v, %v", reply, err)
	}
}
