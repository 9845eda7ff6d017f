// A worker of the published LittleHorse client, which executes the task that process.py declares.

import io.littlehorse.sdk.common.LHLibUtil;
import io.littlehorse.sdk.common.config.LHConfig;
import io.littlehorse.sdk.common.exception.LHTaskException;
import io.littlehorse.sdk.worker.LHTaskMethod;
import io.littlehorse.sdk.worker.LHTaskWorker;
import java.math.BigDecimal;

public class Payments {

    private static final int AMOUNT_MAX = 500;

    public record Refund(String orderId, BigDecimal amount, boolean dryRun) {}

    @LHTaskMethod("pay-back")
    public String payBack(Refund refund) {
        if (refund.amount().compareTo(BigDecimal.valueOf(AMOUNT_MAX)) > 0) {
            throw new LHTaskException("too-high", "a manager must refund this", LHLibUtil.objToVarVal(AMOUNT_MAX));
        }
        return (refund.dryRun() ? "would refund " : "refunded ") + refund.amount() + " for " + refund.orderId();
    }

    public static void main(String[] arguments) {
        // LHConfig reads LHC_API_HOST and LHC_API_PORT, as the Python client does.
        LHTaskWorker worker = new LHTaskWorker(new Payments(), "pay-back", new LHConfig());
        worker.registerTaskDef();
        worker.start();
        System.out.println("Working on pay-back");
    }
}
