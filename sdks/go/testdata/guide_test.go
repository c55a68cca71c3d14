// test.sh appends the guide's code blocks to this file.

package main

import (
	"context"
	"log"
	"net/http"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
	"callboard.invalid/callboard/pb/controlv1"
	"google.golang.org/grpc/codes"
)
