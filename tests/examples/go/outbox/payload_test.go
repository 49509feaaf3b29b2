package outbox

import (
	"bufio"
	"bytes"
	"errors"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"
)

type (
	namedBytes []byte // Like Watermill's message.Payload
	namedText  string
	rawJSON    []byte // Like GORM's datatypes.JSON
)

func (r rawJSON) MarshalJSON() ([]byte, error) { return r, nil }

const (
	orderJSON = `{"id":7}`
	protobuf  = "application/x-protobuf"
)

func TestWithEveryDriverAPayloadIsStoredAsItsWriterMeant(t *testing.T) {
	const binary = "\x08\x96\x00"
	cases := []struct {
		payload           any
		contentType, want string
	}{
		{orderJSON, "", orderJSON},
		{[]byte(orderJSON), "", orderJSON},
		{namedBytes(orderJSON), "", orderJSON},
		{new([]byte(orderJSON)), "", orderJSON},
		{rawJSON(orderJSON), "", orderJSON},
		{bytes.NewBufferString(orderJSON), "", orderJSON},
		{*bytes.NewBufferString(orderJSON), "", orderJSON},
		{[]byte(binary), protobuf, binary},
		{namedBytes(binary), protobuf, binary},
		{[3]byte([]byte(binary)), protobuf, binary},
		{bytes.NewBufferString(binary), protobuf, binary},
		{namedText("a,b"), "text/csv", "a,b"},
		{namedText("paid"), "", `"paid"`},
		{net.ParseIP("192.0.2.1"), "", `"192.0.2.1"`},
		{big.NewInt(7), "", "7"},
		{struct{}{}, "", "{}"},
		{map[string]int{"id": 7}, "application/vnd.shop+JSON; charset=utf-8", orderJSON},
	}

	withEveryDriver(t, func(t *testing.T, db client) {
		for _, c := range cases {
			message := Message{
				Destination: "orders", Type: "t", Payload: c.payload, ContentType: c.contentType,
				Headers: map[string]string{"tenant": "Zoë"}, AvailableAt: time.Now().Add(time.Hour),
			}
			stored, err := db.roundTrip(message, message) // The first call must not use up a buffer.
			must(t, err)
			equal(t, len(stored), 2)
			equal(t, string(stored[1].Body), c.want)
			equal(t, stored[1].Attributes["tenant"], "Zoë")
		}
	})
}

func TestAPayloadThatWouldLoseItsContentsIsRefused(t *testing.T) {
	for _, c := range []struct {
		payload           any
		contentType, want string
	}{
		{bytes.NewReader([]byte(orderJSON)), "", "is a stream"},
		{strings.NewReader(orderJSON), "", "is a stream"},
		{bufio.NewReader(strings.NewReader(orderJSON)), protobuf, "is a stream"},
		{&strings.Builder{}, "", "is a stream"},
		{net.Buffers{[]byte(orderJSON)}, "", "is a stream"},
		{(*bytes.Buffer)(nil), "", "it is nil"},
		{namedText(orderJSON), "", "quoted again"},
		{new(orderJSON), "", "quoted again"},
		{struct{ content []byte }{[]byte(orderJSON)}, "", "no exported field"},
		{errors.New("declined"), "", "no exported field"},
		{time.Now(), protobuf, "needs a []byte"},
		{map[string]int{}, "application/avro; schema=order.json", "needs a []byte"},
		{map[string]int{}, "application/ubjson", "needs a []byte"},
	} {
		_, _, err := Message{Payload: c.payload, ContentType: c.contentType}.SQL()
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%T: got %v, want an error with %q", c.payload, err, c.want)
		}
	}
}
