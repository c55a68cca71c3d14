//! Runs the generated queries of `sdk-gen/tests/queries/lots.proto`, with its projection and its log.

use callboard::{ActionResult, Codec, Context, Host, LogRead, testing::TestNode};
use futures::TryStreamExt;

use crate::pb::auction::v1::*;

const BID: Codec<BidRequest> = Codec::protobuf("auction.v1.BidRequest");

struct Lot;

impl LotActor for Lot {
    async fn offer(
        &self,
        ctx: &mut Context<LotState>,
        offer: OfferRequest,
    ) -> ActionResult<LotState> {
        let OfferRequest { title, seller, price, .. } = offer;
        ctx.state = LotState { title, seller, price, status: "open".into() };
        Ok(ctx.state.clone())
    }

    async fn bid(&self, ctx: &mut Context<LotState>, bid: BidRequest) -> ActionResult<LotState> {
        ctx.state.price = bid.price;
        ctx.append_log_with(BID, &bid);
        Ok(ctx.state.clone())
    }
}

struct Seller;

impl SellerActor for Seller {
    async fn on_lot(&self, ctx: &mut Context<SellerState>, change: LotChange) -> ActionResult {
        ctx.state.total +=
            change.after.unwrap_or_default().price - change.before.unwrap_or_default().price;
        Ok(())
    }
}

fn prices(page: &LotPage) -> Vec<i64> {
    page.lots.iter().map(|lot| lot.price).collect()
}

pub async fn run() -> callboard::Result<()> {
    let host = Host::builder().actor(Lot.into_actor_type()).actor(Seller.into_actor_type());
    let node = TestNode::start(host).await?;
    let client = node.client();
    for (key, price) in [("a", 1), ("b", 2), ("c", 3)] {
        let offer = OfferRequest { seller: "ann".into(), price, ..OfferRequest::default() };
        client.call(LotRef::new(key).offer(&offer)).await?;
    }
    let request = ListOpenRequest { max_price: i64::MAX, page_size: 2, page_token: String::new() };
    let page_token = client.query(LotQueries::list_open(&request)).await?.next_page_token;
    let second = LotQueries::list_open(&ListOpenRequest { page_token, ..request });
    assert_eq!(prices(&client.query(second).await?), [3]);

    let mut live = client.watch(LotQueries::watch_open(&request)).await?;
    assert_eq!(prices(&live.try_next().await?.unwrap()), [1, 2]);
    let bid = BidRequest { id: "a".into(), bidder: "bob".into(), price: 10 };
    client.call(LotRef::new("a").bid(&bid)).await?;
    assert_eq!(prices(&live.try_next().await?.unwrap()), [2, 3]);

    let log = client.read_log("Lot", "a", LogRead::default()).await?;
    assert_eq!(BID.decode(&log.entries[0].payload)?, bid);
    node.settle().await?;
    assert_eq!(client.query(SellerQueries::top(&())).await?.sellers[0].total, 15);
    Ok(())
}
