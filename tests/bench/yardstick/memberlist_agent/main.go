// One member of hashicorp/memberlist, which prints its events like lifering-agent.
package main

import (
	"flag"
	"fmt"
	"log"
	"time"

	"../configurations"
	"github.com/hashicorp/memberlist"
)

var (
	name = flag.String("name", "", "the member's name")
	bind = flag.String("bind", "127.0.0.1", "the address to listen on")
	port = flag.Int("port", 7946, "the port to listen on")
	seed = flag.String("join", "", "the address of the seed")
)

type eventPrinter struct{}

func printEvent(kind string, node *memberlist.Node) {
	now := float64(time.Now().UnixMicro()) / 1e6
	fmt.Printf("{\"event\":%q,\"t\":%f,\"member\":{\"name\":%q}}\n", kind, now, node.Name)
}

func (eventPrinter) NotifyJoin(node *memberlist.Node)  { printEvent("joined", node) }
func (eventPrinter) NotifyLeave(node *memberlist.Node) { printEvent("failed", node) }
func (eventPrinter) NotifyUpdate(*memberlist.Node)     {}

func main() {
	flag.Parse()
	config := configurations.Selected()
	config.Name = *name
	config.BindAddr = *bind
	config.BindPort, config.AdvertisePort = *port, *port
	config.Events = eventPrinter{}
	member, err := memberlist.Create(config)
	if err != nil {
		log.Fatal(err)
	}
	for {
		if _, err := member.Join([]string{*seed}); err == nil {
			select {}
		}
		time.Sleep(time.Second)
	}
}
