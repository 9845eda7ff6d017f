// A service of the unmodified published Java client. It executes the tasks of Python workflows, and starts one of them.

import io.littlehorse.sdk.common.LHLibUtil;
import io.littlehorse.sdk.common.config.LHConfig;
import io.littlehorse.sdk.common.proto.LHStatus;
import io.littlehorse.sdk.common.proto.RunWfRequest;
import io.littlehorse.sdk.common.proto.WfRun;
import io.littlehorse.sdk.wfsdk.Workflow;
import io.littlehorse.sdk.worker.LHTaskMethod;
import io.littlehorse.sdk.worker.LHTaskWorker;
import java.io.IOException;
import java.math.BigDecimal;
import java.net.ConnectException;
import java.time.Instant;
import java.util.List;

public class Bank {

    public record Refund(String orderId, BigDecimal amount, boolean dryRun) {}

    public record Booking(Refund refund, Instant bookedAt) {}

    @LHTaskMethod("book")
    public Booking book(Refund refund, Instant at) {
        Refund doubled = new Refund(refund.orderId(), refund.amount().add(refund.amount()), refund.dryRun());
        return new Booking(doubled, at.plusSeconds(60));
    }

    @LHTaskMethod("charge")
    public String charge(String customer) {
        IOException cause = customer.equals("Eve") ? new IOException("Disk full") : new ConnectException(customer);
        throw new IllegalStateException("Could not charge " + customer, cause);
    }

    /** A line of input says that Python has deployed. */
    public static void main(String[] arguments) throws Exception {
        LHConfig config = new LHConfig();
        var client = config.getBlockingStub();
        for (String name : List.of("book", "charge")) {
            LHTaskWorker worker = new LHTaskWorker(new Bank(), name, config);
            worker.registerTaskDef();
            worker.start();
        }
        Workflow.newWorkflow("in-java", thread -> {
                    thread.complete(thread.execute("charge", thread.declareStr("customer")));
                })
                .registerWfSpec(client);
        System.out.println("registered");
        System.in.read();
        Refund refund = new Refund("o-1", new BigDecimal("1.123456789012345678"), true);
        WfRun run = client.runWf(RunWfRequest.newBuilder()
                .setWfSpecName("settle")
                .putVariables("refund", LHLibUtil.objToVarVal(refund))
                .putVariables("at", LHLibUtil.objToVarVal(Instant.parse("2027-02-28T23:30:00.123Z")))
                .build());
        while (run.getStatus() == LHStatus.RUNNING) {
            Thread.sleep(20);
            run = client.getWfRun(run.getId());
        }
        System.out.println(LHLibUtil.varValToObj(run.getThreadRuns(0).getOutput(), Booking.class));
    }
}
