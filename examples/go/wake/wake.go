// Outbox relay 0.13.0, examples/go/wake/wake.go
// SPDX-License-Identifier: Apache-2.0
//
// Copy this file if your stack uses wakes. It needs the AWS SDK for Go v2.

// Package wake wakes the relay after a commit, so that a message does not wait for the timer.
package wake

import (
	"context"
	"log"
	"os"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
)

var sourceName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,63}$`)

// Waker wakes the relay after a commit. Set OUTBOX_WAKE_QUEUE_URL. The zero value is ready to use.
type Waker struct {
	mutex       sync.Mutex
	last        chan struct{}   // Closed when the latest round is done.
	pending     map[string]bool // The bodies for the next round, one for each source.
	sentAt      time.Time
	client      *sqs.Client
	nameWarning sync.Once
}

// Wake returns at once and never fails. The wake names the source in OUTBOX_SOURCE, if that is set.
func (w *Waker) Wake() {
	if source := os.Getenv("OUTBOX_SOURCE"); source != "" {
		w.WakeSource(source)
	} else {
		w.ask("wake")
	}
}

// WakeSource is Wake for a program that writes to many outboxes.
func (w *Waker) WakeSource(source string) {
	if sourceName.MatchString(source) {
		w.ask(`{"source":"` + source + `"}`)
	} else {
		w.nameWarning.Do(func() { log.Print("could not wake the relay: a source's name has 1 to 63 letters, digits, - and _") })
	}
}

// Calls during a round share one more round after it.
func (w *Waker) ask(body string) {
	queueURL := os.Getenv("OUTBOX_WAKE_QUEUE_URL")
	if queueURL == "" {
		return
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if w.pending != nil {
		w.pending[body] = true
		return
	}
	previous, done := w.last, make(chan struct{})
	w.last, w.pending = done, map[string]bool{body: true}
	go func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		time.Sleep(50*time.Millisecond - time.Since(w.sentAt)) // At most twenty rounds a second.
		w.sentAt = time.Now()
		w.mutex.Lock()
		bodies := w.pending
		w.pending = nil
		w.mutex.Unlock()
		if err := w.sendRound(queueURL, bodies); err != nil { // The relay's timer sends the messages instead.
			log.Printf("could not wake the relay: %v", err)
		}
	}()
}

// Flush waits for pending wakes. Call it before the program exits, or before a Lambda handler returns.
func (w *Waker) Flush() {
	w.mutex.Lock()
	last := w.last
	w.mutex.Unlock()
	if last != nil {
		<-last
	}
}

// A failed request ends the round, so that an outage doesn't hold up Flush for long.
func (w *Waker) sendRound(queueURL string, bodies map[string]bool) error {
	var batch []types.SendMessageBatchRequestEntry
	for body := range bodies {
		batch = append(batch, types.SendMessageBatchRequestEntry{Id: aws.String(strconv.Itoa(len(batch))), MessageBody: aws.String(body)})
		delete(bodies, body)
		if len(batch) == 10 || len(bodies) == 0 {
			if err := w.send(queueURL, batch); err != nil {
				return err
			}
			batch = nil
		}
	}
	return nil
}

func (w *Waker) send(queueURL string, batch []types.SendMessageBatchRequestEntry) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if w.client == nil {
		settings, err := config.LoadDefaultConfig(ctx, config.WithRetryMaxAttempts(2))
		if err != nil {
			return err
		}
		w.client = sqs.NewFromConfig(settings)
	}
	if len(batch) == 1 {
		_, err := w.client.SendMessage(ctx, &sqs.SendMessageInput{QueueUrl: &queueURL, MessageBody: batch[0].MessageBody})
		return err
	}
	reply, err := w.client.SendMessageBatch(ctx, &sqs.SendMessageBatchInput{QueueUrl: &queueURL, Entries: batch})
	if err == nil && len(reply.Failed) > 0 {
		log.Printf("could not wake the relay: %s", aws.ToString(reply.Failed[0].Code))
	}
	return err
}
