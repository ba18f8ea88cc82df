// The yardstick of bench_loader.py: one member of a groupcache. It takes the same arguments and
// commands as bench_loader.cpp, which describes them.
package main

import (
	"context"
	"fmt"
	"math/rand"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/golang/groupcache"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func argument(position int) int {
	number, err := strconv.Atoi(os.Args[position])
	must(err)
	return number
}

func address(index int) string { return fmt.Sprintf("127.0.0.1:%d", 7700+index) }

func main() {
	self, members, memory := argument(1), argument(2), argument(3)
	pool := groupcache.NewHTTPPool("http://" + address(self))
	var peers []string
	for i := 0; i < members; i++ {
		peers = append(peers, "http://"+address(i))
	}
	pool.Set(peers...)
	// By default only two connections to a peer are kept, and further callers would dial each time.
	transport := &http.Transport{MaxIdleConnsPerHost: 64}
	pool.Transport = func(context.Context) http.RoundTripper { return transport }

	var loads int64
	value := strings.Repeat("x", 100)
	cache := groupcache.NewGroup("bench", int64(memory)<<20, groupcache.GetterFunc(
		func(_ context.Context, _ string, into groupcache.Sink) error {
			atomic.AddInt64(&loads, 1)
			return into.SetString(value)
		}))
	listener, err := net.Listen("tcp", address(self))
	must(err)
	go http.Serve(listener, pool)
	fmt.Println(0)

	var keys []string
	for {
		var command string
		if _, err := fmt.Scan(&command); err != nil {
			return
		}
		switch command {
		case "keys":
			var prefix, which string
			var count int
			fmt.Scan(&prefix, &count, &which)
			keys = nil
			for i := 0; i < count; i++ {
				key := prefix + strconv.Itoa(i)
				if _, foreign := pool.PickPeer(key); which == "all" || foreign == (which == "foreign") {
					keys = append(keys, key)
				}
			}
			fmt.Println(len(keys))
		case "shuffle":
			rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
			// As in C++, the caller's keys lie in memory in the order in which it requests them.
			for i := range keys {
				keys[i] = strings.Clone(keys[i])
			}
			fmt.Println(0)
		case "get":
			var passes, threads int
			fmt.Scan(&passes, &threads)
			fmt.Println(get(cache, keys, passes, threads).Seconds())
		case "loads":
			fmt.Println(atomic.LoadInt64(&loads))
		default:
			fmt.Println(0)
		}
	}
}

// The sink is reused, which is groupcache's fastest way: a hit neither copies nor allocates a value.
func get(cache *groupcache.Group, keys []string, passes, threads int) time.Duration {
	began := time.Now()
	var running sync.WaitGroup
	for thread := 0; thread < threads; thread++ {
		running.Add(1)
		go func(thread int) {
			defer running.Done()
			var value string
			sink := groupcache.StringSink(&value)
			for pass := 0; pass < passes; pass++ {
				part := (thread + pass) % threads
				for _, key := range keys[part*len(keys)/threads : (part+1)*len(keys)/threads] {
					must(cache.Get(context.Background(), key, sink))
				}
			}
		}(thread)
	}
	running.Wait()
	return time.Since(began)
}
