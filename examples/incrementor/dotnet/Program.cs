using Callboard;
using Examples;

await new ActorHost().Add<Incrementor>().RunAsync();
