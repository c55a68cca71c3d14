return await Callboard.Tests.Runner.RunAsync(args, null);
