// Package clients pins the Go programs that the tests beside it build.
package clients

// "go mod tidy" keeps what the tests of these packages need.
import (
	_ "github.com/hashicorp/consul/api"
	_ "github.com/hashicorp/consul/api/watch"
)
