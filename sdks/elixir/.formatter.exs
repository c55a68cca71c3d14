[inputs: ["*.exs", "{lib,test,conformance}/**/*.{ex,exs}"]]
