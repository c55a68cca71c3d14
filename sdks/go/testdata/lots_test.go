// test.sh runs this file with the code that it generates for sdk-gen/tests/queries/lots.proto.

package main

import (
	"context"
	"testing"
	"time"

	"callboard.invalid/callboard/callboardtest"
	pb "example.com/shop/gen/auction/v1"
	"google.golang.org/protobuf/types/known/emptypb"
)

type market struct{}

func (market) Offer(ctx *pb.LotContext, in *pb.OfferRequest) (*pb.LotState, error) {
	ctx.State.Seller, ctx.State.Price, ctx.State.Status = in.Seller, in.Price, "open"
	return ctx.State, nil
}

// Bid replies with the total price of the seller's lots.
func (market) Bid(ctx *pb.LotContext, _ *pb.BidRequest) (*pb.LotState, error) {
	reply, err := pb.LotCountByStatusQuery.Ask(ctx, &pb.SellerRequest{Seller: ctx.State.Seller})
	if err != nil {
		return nil, err
	}
	return &pb.LotState{Price: reply.Counts[0].Total}, nil
}

func (market) OnLot(ctx *pb.SellerContext, change *pb.LotChange) (*emptypb.Empty, error) {
	ctx.State.Total += change.After.GetPrice() - change.Before.GetPrice()
	return new(emptypb.Empty), nil
}

// The node learns of the indexes, queries and sources only from the options in the registered descriptors.
func TestGeneratedQueries(t *testing.T) {
	node := callboardtest.Start(t, pb.NewLotType(market{}), pb.NewSellerType(market{}))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	queries := pb.NewLotQueries(node.Client)
	for page, err := range queries.WatchOpen(ctx, &pb.ListOpenRequest{MaxPrice: 10}) {
		if n := len(page.GetLots()); n == 3 {
			break
		} else if key := "abc"[n : n+1]; err == nil {
			_, err = pb.NewLotRef(node.Client, key).Offer(ctx, &pb.OfferRequest{Id: key, Seller: "ann", Price: int64(3 - n)})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	request := &pb.ListOpenRequest{MaxPrice: 10, PageSize: 2}
	for _, first := range []string{"c", "a"} {
		page, err := queries.ListOpen(ctx, request)
		if err != nil || page.Lots[0].Key != first {
			t.Fatalf("got %v, %v", page, err)
		}
		request.PageToken = page.NextPageToken
	}
	if total, err := pb.NewLotRef(node.Client, "a").Bid(ctx, &pb.BidRequest{Id: "a"}); total.GetPrice() != 6 {
		t.Errorf("got %v, %v", total, err)
	}
	for top, err := range pb.SellerTopQuery.Watch(ctx, node.Client, new(emptypb.Empty)) {
		if err != nil {
			t.Fatal(err)
		} else if len(top.Sellers) == 1 && top.Sellers[0].Total == 6 {
			break
		}
	}
}
