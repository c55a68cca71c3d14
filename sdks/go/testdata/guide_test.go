// test.sh appends the guide's code blocks to this file.

package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
	"callboard.invalid/callboard/pb/controlv1"
	"go.opentelemetry.io/otel"
	"google.golang.org/grpc/codes"
)
