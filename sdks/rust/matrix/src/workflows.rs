//! Runs the generated workflow of `sdk-gen/tests/workflows/expense.proto`.

use callboard::{ActionResult, Host, testing::TestNode, workflow::Workflow};

use crate::pb::expenses::v1::*;

async fn expense(wf: Workflow<'_>, claim: Claim) -> ActionResult<Payout> {
    let approval = wf.signal(ExpenseDef::APPROVE).await?;
    Ok(Payout { cents: claim.cents, approver: approval.approver })
}

pub async fn run() -> callboard::Result<()> {
    let node = TestNode::start(Host::builder().workflow(ExpenseDef::define(expense))).await?;
    let run = node.client().workflow(ExpenseDef::WORKFLOW, "a");
    run.start(&Claim { cents: 5, ..Claim::default() }).await?;
    run.signal(ExpenseDef::APPROVE, &Approval { approver: "ada".into() }).await?;
    assert_eq!(run.result().await?, Payout { cents: 5, approver: "ada".into() });
    Ok(())
}
