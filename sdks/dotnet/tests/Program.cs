// An argument selects the tests whose names contain it.
using Callboard.Tests;

await using var node = await TestNode.StartAsync(Account.Host().Add<Examples.Incrementor>().Add<Lot>().Add<Seller>().Add<Feed>());
return await Runner.RunAsync(args, node);
