// The application, the clients and the slow link of the benchmarks for size. harness.py builds it.
// A client prints one JSON object: its results, and the durations of its requests in milliseconds.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sort"
	"strconv"
	"sync"
	"time"
)

var (
	kind    = flag.String("kind", "http", "serve, link, or a client: http, ws, stall")
	addr    = flag.String("addr", "", "where to listen or to connect")
	host    = flag.String("host", "app", "Host header")
	header  = flag.String("header", "", "a further header of each request: NAME: VALUE")
	path    = flag.String("path", "/", "with unread=MS, wait=MS, bytes=N, or events=N and every=MS")
	clients = flag.Int("clients", 1, "connections")
	count   = flag.Int("count", 1, "requests or messages for each connection")
	body    = flag.Int("body", 0, "bytes of a POST")
	prompt  = flag.Bool("prompt", false, "that body is a chat completion, as a stream without include_usage")
	ramp    = flag.Duration("ramp", 0, "time in which the clients start")
	pause   = flag.Duration("pause", 0, "between requests; stall: how long; link: one-way delay")
	limit   = flag.Duration("limit", 5*time.Minute, "no request starts after this time")
	mbit    = flag.Int("mbit", 0, "link: its rate; client: how fast it reads")
	status  = flag.Int("status", 200, "serve: the status for a POST; any but 200 is sent after -pause")
	pem     = flag.String("pem", "", "serve: certificate and key")
	filler  = bytes.Repeat([]byte("x"), 64<<10)
)

// fill writes n bytes.
func fill(w io.Writer, n int) (err error) {
	for ; n > len(filler) && err == nil; n -= len(filler) {
		_, err = w.Write(filler)
	}
	if err == nil && n > 0 {
		_, err = w.Write(filler[:n])
	}
	return err
}

// serve is the application. The query of a request describes the response.
func serve(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	number := func(key string) int { n, _ := strconv.Atoi(query.Get(key)); return n }
	if r.Header.Get("Upgrade") != "" {
		c, rw, _ := w.(http.Hijacker).Hijack()
		defer c.Close()
		io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
			"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
		for b := make([]byte, 100); ; c.Write(b) {
			if _, err := io.ReadFull(rw, b); err != nil {
				return
			}
		}
	}
	time.Sleep(time.Duration(number("unread")) * time.Millisecond)
	var call bytes.Buffer
	if query.Has("usage") { // the stream ends with its usage, if the request asks for it
		call.ReadFrom(r.Body)
	}
	io.Copy(io.Discard, r.Body)
	if *status != 200 && r.Method == "POST" {
		time.Sleep(*pause)
		w.WriteHeader(*status)
		return
	}
	time.Sleep(time.Duration(number("wait")) * time.Millisecond)
	if number("events") == 0 {
		w.Header().Set("Content-Length", strconv.Itoa(number("bytes")))
		fill(w, number("bytes"))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	event := `data: {"model":"m","choices":[{"index":0,"delta":{"content":"word"}}]}` + "\n\n"
	if query.Has("full") { // with the fields that providers send in each event
		event = `data: {"id":"chatcmpl-0123456789abcdefghijklmnopqrs","object":"chat.completion.chunk",` +
			`"created":1798300000,"model":"model-2026-08-06","service_tier":"default",` +
			`"system_fingerprint":"fp_0123456789","choices":[{"index":0,"delta":{"content":" word"},` +
			`"logprobs":null,"finish_reason":null}],"usage":null}` + "\n\n"
	}
	for i := number("events"); i > 0 && r.Context().Err() == nil; i-- {
		io.WriteString(w, event)
		w.(http.Flusher).Flush()
		time.Sleep(time.Duration(number("every")) * time.Millisecond)
	}
	if bytes.Contains(call.Bytes(), []byte(`"include_usage":true`)) {
		io.WriteString(w, `data: {"choices":[],"usage":{"prompt_tokens":500,"completion_tokens":150}}`+"\n\n")
	}
}

// link forwards packets in one direction between two TUN devices. Its queue holds one round trip.
func link(from, to *os.File) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 1<<16)
	go func() {
		for p := range queue {
			time.Sleep(time.Until(p.due))
			to.Write(p.data)
		}
	}()
	var free time.Time
	for b := make([]byte, 1<<16); ; {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		if time.Until(free) < 0 {
			free = time.Now()
		}
		if time.Until(free) <= 2**pause {
			free = free.Add(time.Duration(n * 8000 / *mbit))
			queue <- packet{append([]byte(nil), b[:n]...), free.Add(*pause)}
		}
	}
}

// slowReader discards a response at the rate of -mbit.
type slowReader struct{}

func (slowReader) Write(b []byte) (int, error) {
	if *mbit > 0 {
		time.Sleep(time.Duration(len(b) * 8000 / *mbit))
	}
	return len(b), nil
}

// exchange sends one request and reads its response. It returns "ok", or what went wrong.
func exchange(c net.Conn, in *bufio.Reader) string {
	method, more := "GET", ""
	if *body > 0 {
		method, more = "POST", fmt.Sprintf("Content-Type: application/json\r\nContent-Length: %d\r\n", *body)
	} else if *kind == "ws" {
		more = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n" +
			"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
	}
	if *header != "" {
		more += *header + "\r\n"
	}
	c.SetDeadline(time.Now().Add(2 * time.Minute))
	start := ""
	if *body > 0 {
		start = "{" // a node looks into a body only if it begins like JSON
	}
	if *prompt {
		open, end := `{"messages":[{"role":"user","content":"`, `"}],"model":"m","stream":true}`
		start = open + string(bytes.Repeat([]byte("word "), *body)[:*body-len(open)-len(end)]) + end
	}
	fmt.Fprintf(c, "%s %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: load\r\nAccept: */*\r\n%s\r\n%s", method, *path, *host, more, start)
	fill(c, *body-len(start))
	if *kind == "stall" {
		time.Sleep(*pause)
		return "ok"
	}
	r, err := http.ReadResponse(in, nil)
	if err != nil {
		return "no response"
	}
	if r.StatusCode > 200 {
		return fmt.Sprint(r.StatusCode, " ", r.Header.Get("Proxy-Status"))
	}
	for i := 0; *kind == "ws" && i < *count && err == nil; i++ {
		fill(c, 100)
		_, err = in.Discard(100)
		time.Sleep(*pause)
	}
	if *mbit > 0 {
		_, err = io.Copy(slowReader{}, r.Body)
	} else if err == nil {
		_, err = io.Copy(io.Discard, r.Body)
	}
	if err != nil {
		return "cut"
	}
	return "ok"
}

// client sends -count requests on one connection, and reconnects after a failure.
func client(end time.Time, note func(string, time.Time)) {
	var c net.Conn
	var in *bufio.Reader
	for i := 0; i < *count && time.Now().Before(end); i++ {
		start := time.Now()
		if c == nil {
			if c, _ = net.DialTimeout("tcp", *addr, 20*time.Second); c == nil {
				note("no connection", start)
				return
			}
			in = bufio.NewReader(c)
		}
		result := exchange(c, in)
		note(result, start)
		if result != "ok" {
			c.Close()
			c = nil
		}
		if *kind != "http" {
			break
		}
		time.Sleep(*pause)
	}
	if c != nil {
		c.Close()
	}
}

func main() {
	flag.Parse()
	switch {
	case *kind == "serve" && *pem != "":
		log.Fatal(http.ListenAndServeTLS(*addr, *pem, *pem, http.HandlerFunc(serve)))
	case *kind == "serve":
		log.Fatal(http.ListenAndServe(*addr, http.HandlerFunc(serve)))
	case *kind == "link":
		go link(os.Stdin, os.Stdout)
		link(os.Stdout, os.Stdin)
		return
	}
	var lock sync.Mutex
	var all sync.WaitGroup
	results, ms, begin := map[string]int{"ok": 0}, []float64{}, time.Now()
	for i := 0; i < *clients; i++ {
		time.Sleep(time.Until(begin.Add(*ramp * time.Duration(i) / time.Duration(*clients))))
		all.Add(1)
		go func() {
			defer all.Done()
			client(begin.Add(*limit), func(result string, start time.Time) {
				lock.Lock()
				defer lock.Unlock()
				results[result]++
				ms = append(ms, float64(time.Since(start).Microseconds()/100)/10)
			})
		}()
	}
	all.Wait()
	first := ms[0]
	sort.Float64s(ms)
	json.NewEncoder(os.Stdout).Encode(map[string]any{"results": results, "failed": len(ms) - results["ok"],
		"first": first, "min": ms[0], "p50": ms[len(ms)/2], "p99": ms[len(ms)*99/100], "max": ms[len(ms)-1]})
}
