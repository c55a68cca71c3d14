// test.sh runs this file with the code that it generates for sdk-gen/tests/workflows/expense.proto.

package main

import (
	"testing"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
	pb "example.com/shop/gen/expenses/v1"
)

func TestGeneratedWorkflow(t *testing.T) {
	node := callboardtest.Start(t, pb.NewExpenseType(func(wf *callboard.Workflow, claim *pb.Claim) (*pb.Payout, error) {
		approval, err := pb.ExpenseApproveSignal.Wait(wf)
		return &pb.Payout{Cents: claim.Cents, Approver: approval.GetApprover()}, err
	}))
	if _, err := pb.ExpenseWorkflow.Start.Call(t.Context(), node.Client, "a", &pb.Claim{Cents: 5}); err != nil {
		t.Fatal(err)
	}
	if _, err := pb.ExpenseApproveSignal.Call(t.Context(), node.Client, "a", &pb.Approval{Approver: "ada"}); err != nil {
		t.Fatal(err)
	}
	payout, err := pb.ExpenseWorkflow.Result(t.Context(), node.Client, "a")
	if err != nil || payout.Cents != 5 || payout.Approver != "ada" {
		t.Fatal(payout, err)
	}
}
