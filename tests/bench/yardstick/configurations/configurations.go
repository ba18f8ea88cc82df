// Package configurations defines the settings of hashicorp/memberlist that lifering is compared with.
// No single one is equivalent to lifering's defaults: SuspicionMult sets both the suspicion timeout
// and the number of confirmations that memberlist waits for, which is SuspicionMult - 2.
package configurations

import (
	"flag"
	"io"
	"log"
	"time"

	"github.com/hashicorp/memberlist"
)

var name = flag.String("configuration", "defaults", "defaults, equal-probes or equal-timeouts")

// Selected returns the configuration that the command line names.
func Selected() *memberlist.Config {
	config := memberlist.DefaultLANConfig()
	config.LogOutput = io.Discard
	switch *name {
	case "defaults":
	case "equal-timeouts":
		config.SuspicionMult = 2
		fallthrough
	case "equal-probes":
		config.ProbeInterval, config.ProbeTimeout = 500*time.Millisecond, 200*time.Millisecond
	default:
		log.Fatalf("invalid configuration %q: expected defaults, equal-probes or equal-timeouts", *name)
	}
	return config
}
