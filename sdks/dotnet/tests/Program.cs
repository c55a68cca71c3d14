// An argument selects the tests whose names contain it.
using Callboard.Tests;

await using var node = await TestNode.StartAsync(Account.Host().Add<Examples.Incrementor>().Add<Lot>().Add<Seller>().Add<Feed>().Add<Memo>().Add<Label>());
return await Runner.RunAsync(args, node);
