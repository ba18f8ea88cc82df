// The work of bench_cluster, done by hashicorp/memberlist: a cluster in one process on loopback, one
// JSON object a line. The flags and the lines are those of bench_cluster.cpp, which says what they
// mean. `-configuration` selects memberlist's settings.
package main

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	mathrand "math/rand"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"../configurations"
	"github.com/hashicorp/memberlist"
)

var (
	size  = flag.Int("n", 100, "members")
	idle  = flag.Int("idle", 15, "seconds of idling that are measured")
	port  = flag.Int("port", 20000, "first port")
	limit = flag.Int("limit", 120, "seconds that anything is waited for")

	encryption = flag.Int("encryption", 0, "whether packets are encrypted (AES-256-GCM)")
)

// The events that one member has reported.
type witness struct {
	sync.Mutex
	present int
	lost    int
}

func (w *witness) NotifyJoin(*memberlist.Node) {
	w.Lock()
	defer w.Unlock()
	w.present++
}

func (w *witness) NotifyUpdate(*memberlist.Node) {}

func (w *witness) NotifyLeave(*memberlist.Node) {
	w.Lock()
	defer w.Unlock()
	w.present--
	w.lost++
}

func (w *witness) sees() int {
	w.Lock()
	defer w.Unlock()
	return w.present
}

type testbed struct {
	members   []*memberlist.Memberlist
	witnesses []*witness
}

func nameOf(i int) string { return fmt.Sprintf("node-%04d", i) }

func say(line map[string]interface{}) {
	text, _ := json.Marshal(line)
	fmt.Println(string(text))
}

func build() *testbed {
	v := &testbed{}
	key := make([]byte, 32)
	rand.Read(key)
	for i := 0; i < *size; i++ {
		config := configurations.Selected()
		config.Name = nameOf(i)
		config.BindAddr, config.AdvertiseAddr = "127.0.0.1", "127.0.0.1"
		config.BindPort, config.AdvertisePort = *port+i, *port+i
		if *encryption != 0 {
			config.SecretKey = key
		}
		w := &witness{}
		config.Events = w
		member, err := memberlist.Create(config)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		v.members, v.witnesses = append(v.members, member), append(v.witnesses, w)
	}
	return v
}

func (v *testbed) join() {
	since, used := time.Now(), processor()
	// As in bench_cluster.cpp, all members join concurrently, and retry after an error.
	seeds := []string{fmt.Sprintf("127.0.0.1:%d", *port)}
	for _, member := range v.members[1:] {
		go func(member *memberlist.Memberlist) {
			for {
				if _, err := member.Join(seeds); err == nil {
					return
				}
				time.Sleep(200 * time.Millisecond)
			}
		}(member)
	}
	issued := time.Since(since)
	complete := false
	for !complete && time.Since(since) < time.Duration(*limit)*time.Second {
		time.Sleep(time.Millisecond)
		complete = true
		for _, w := range v.witnesses {
			complete = complete && w.sees() == *size
		}
	}
	say(map[string]interface{}{"what": "join", "n": *size, "issued_s": issued.Seconds(),
		"all_see_all_s": time.Since(since).Seconds(), "complete": complete, "cpu_s": processor() - used})
}

// Waits for as long as bench_cluster.cpp does.
func waitUntilIdle() {
	time.Sleep(time.Duration(14000+mathrand.Intn(1000)) * time.Millisecond)
}

func (v *testbed) rest() {
	waitUntilIdle()
	used := processor()
	bytes, packets := loopback()
	time.Sleep(time.Duration(*idle) * time.Second)
	laterBytes, laterPackets := loopback()
	per := float64(*idle) * float64(*size)
	say(map[string]interface{}{"what": "idle", "cpu_percent": 100 * (processor() - used) / per,
		"bytes_per_s": (laterBytes - bytes) / per, "packets_per_s": (laterPackets - packets) / per,
		"rss_kib": resident() / float64(*size)})
}

func (v *testbed) close() {
	wrong := 0
	for _, w := range v.witnesses {
		w.Lock()
		wrong += w.lost
		w.Unlock()
	}
	say(map[string]interface{}{"what": "end", "wrong_failures": wrong})
}

func processor() float64 {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

// The fields of the first line of a file that begins with a word.
func fields(path, word string) []string {
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	for lines := bufio.NewScanner(file); lines.Scan(); {
		if line := strings.TrimSpace(lines.Text()); strings.HasPrefix(line, word) {
			return strings.Fields(strings.TrimPrefix(line, word))
		}
	}
	return nil
}

func loopback() (bytes, packets float64) {
	if found := fields("/proc/net/dev", "lo:"); len(found) > 1 {
		fmt.Sscan(found[0], &bytes)
		fmt.Sscan(found[1], &packets)
	}
	return
}

func resident() (kib float64) {
	if found := fields("/proc/self/status", "VmRSS:"); len(found) > 0 {
		fmt.Sscan(found[0], &kib)
	}
	return
}

func main() {
	flag.Parse()
	v := build()
	v.join()
	if *idle > 0 {
		v.rest()
	}
	v.close()
}
