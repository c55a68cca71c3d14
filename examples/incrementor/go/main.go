// Incrementor runs the counter's host until SIGTERM or Ctrl-C. It connects to CALLBOARD_SERVER.
package main

import (
	"log"

	"callboard.invalid/callboard"
	pb "example.com/incrementor/gen/callboard/examples/incrementor/v1"
)

func main() {
	if err := callboard.Serve(callboard.Config{}, pb.NewIncrementorType(counter{})); err != nil {
		log.Fatal(err)
	}
}
